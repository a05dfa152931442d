package serverbugs

import (
	"fmt"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/internal/release"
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

func sameLine(a, b string) bool { return semver.MajorMinor(a) == semver.MajorMinor(b) }

// Fix returns the release that rids the version of a bug, or "" if it has not the bug or there is
// none. An early build may have the bugs of its release already, and may lack its fixes.
func Fix(b Bug, v release.Version) string {
	for _, version := range []string{v.Release, v.String()} {
		if b.Affects(version) {
			return b.FixedIn(version)
		}
	}
	return ""
}
