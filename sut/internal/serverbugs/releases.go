package serverbugs

import (
	"fmt"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/release"
)

// Releases lists the releases that the table was compared with, the oldest first.
func Releases() []string {
	var all []string
	for _, newest := range table().Newest {
		for patch, v := 0, ""; semver.Compare(v, newest) < 0; patch++ {
			v = fmt.Sprintf("%s.%d", semver.MajorMinor(newest), patch)
			if !slices.Contains(table().Unreleased, v) {
				all = append(all, v)
			}
		}
	}
	return all
}

// sameLine reports whether two versions belong to the same release line, such as v2.11.
func sameLine(a, b string) bool { return semver.MajorMinor(a) == semver.MajorMinor(b) }

// Fix returns the release to which v must be upgraded to fix b. It returns "" if v is not affected or no fix is known.
// A pre-release counts as affected in both doubtful cases: it may already have its release's bugs, and may still lack
// its release's fixes.
func Fix(b Bug, v release.Version) string {
	for _, version := range []string{v.Release, v.String()} {
		if b.Affects(version) {
			return b.FixedIn(version)
		}
	}
	return ""
}
