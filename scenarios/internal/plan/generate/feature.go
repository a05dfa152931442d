package generate

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/base/release"
)

// Feature is an option or a kind of operation that a run may use.
type Feature struct {
	Name  string   // the JetStream API's term where there is one, such as "max_msgs", "purge"
	Doc   string   // what clients do with it
	Since string   // the first release of nats-server that supports it; "" if all do
	Needs []string // features that are enabled along with it
	// Weight is the feature's relative chance of being picked. Zero means 1.
	Weight float64
}

// Features lists all features.
func Features() (all []Feature) {
	for _, a := range areas() {
		all = append(all, a.features...)
	}
	return all
}

// SupportedBy reports whether the given nats-server version supports the feature. A version that is not a release
// number counts as the newest release.
func (f Feature) SupportedBy(version string) bool {
	return !release.Before(version, f.Since)
}

// Check returns an error if a named feature, or a feature that it needs, is unknown or is not supported by the given
// nats-server version. An empty version means the newest release.
func Check(names []string, version string) error {
	all := Features()
	for _, name := range withNeeded(names) {
		i := slices.IndexFunc(all, func(f Feature) bool { return f.Name == name })
		if i < 0 {
			var known []string
			for _, f := range all {
				known = append(known, f.Name)
			}
			return fmt.Errorf("no feature is called %q; choose from %s", name, strings.Join(known, ", "))
		}
		if !all[i].SupportedBy(version) {
			return fmt.Errorf("the feature %s needs nats-server %s or later, but the server is %s", name, all[i].Since, version)
		}
	}
	return nil
}

// PickFeatures picks a random subset of the features that the given nats-server version supports. The density of the
// subset is random too: in a small subset each feature is exercised often and without interference, while large subsets
// cover more pairs of features. A feature with weight w gets w independent chances to be picked.
func PickFeatures(rng *rand.Rand, version string) (names []string) {
	density := pick(rng, []float64{1. / 24, 1. / 12, 1. / 12, 1. / 5})
	for _, f := range Features() {
		if f.SupportedBy(version) && rng.Float64() > math.Pow(1-density, cmp.Or(f.Weight, 1)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// withNeeded returns names plus all features that they need, directly or indirectly.
func withNeeded(names []string) []string {
	names = slices.Clone(names)
	all := Features()
	for i := 0; i < len(names); i++ {
		for _, f := range all {
			if f.Name != names[i] {
				continue
			}
			for _, needed := range f.Needs {
				if !slices.Contains(names, needed) {
					names = append(names, needed)
				}
			}
		}
	}
	return names
}
