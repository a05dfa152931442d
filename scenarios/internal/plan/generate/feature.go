package generate

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/spelling"
)

// Feature is an option or a kind of operation that a run may use.
type Feature struct {
	Name  string   // the API's own word where it has one: "max_msgs", "purge"
	Doc   string   // what clients do with it
	Since string   // the first release of nats-server that has it; "" for all
	Needs []string // features that come with it
	// Weight says how many times as often as usual the feature is drawn; 0 means 1.
	Weight float64
}

// Features lists all features.
func Features() (all []Feature) {
	for _, a := range areas() {
		all = append(all, a.features...)
	}
	return all
}

// In reports whether a release of nats-server has the feature. Any other version is the newest.
func (f Feature) In(version string) bool {
	return !spelling.ReleaseBefore(version, f.Since)
}

// Check refuses a name that is no feature of a release; "" is the newest.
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
		if !all[i].In(version) {
			return fmt.Errorf("the feature %s needs nats-server %s or later, and this is %s", name, all[i].Since, version)
		}
	}
	return nil
}

// Draw chooses some of the features that a release has. Sparse draws let each feature run often and
// undisturbed. Dense ones have most of the pairs.
func Draw(rng *rand.Rand, version string) (names []string) {
	density := pick(rng, []float64{1. / 24, 1. / 12, 1. / 12, 1. / 5})
	for _, f := range Features() {
		if f.In(version) && rng.Float64() > math.Pow(1-density, cmp.Or(f.Weight, 1)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// withNeeded adds the features that come with the named ones.
func withNeeded(names []string) []string {
	names, all := slices.Clone(names), Features()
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
