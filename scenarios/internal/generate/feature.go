package generate

import (
	"math/rand/v2"
	"slices"

	"golang.org/x/mod/semver"
)

// Feature is an option or a kind of operation that a run may use.
type Feature struct {
	Name  string   // the API's own word where it has one: "max_msgs", "purge"
	Doc   string   // what clients do with it
	Since string   // the first release of nats-server that has it; "" for all
	Needs []string // features that come with it
	// Weight says how many times as often as usual the feature is drawn; 0 means 1.
	Weight int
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
	return f.Since == "" || semver.Major(version) != "v2" || semver.Compare(version, f.Since) >= 0
}

// Draw chooses some of the features that a release has.
func Draw(rng *rand.Rand, version string) (names []string) {
	const oneIn = 6
	for _, f := range Features() {
		if f.In(version) && rng.IntN(oneIn) == 0 {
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
