package serverbugs

import (
	"fmt"
	"regexp"
	"slices"

	"golang.org/x/mod/semver"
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

// A Version is what a server says that it runs.
type Version struct {
	Release string // such as "v2.12.8"; "" if the server names none
	Early   bool   // a build on the way to that release
}

var versionText = regexp.MustCompile(`(?i)^v?(\d+\.\d+\.\d+)(-(?:rc|dev|alpha|beta|pre|nightly))?`)

// ParseVersion reads "2.12.8" or "2.12.8-RC.1". Unlike in semantic versioning, a vendor's suffix as
// in "2.12.8-fips" means the release itself.
func ParseVersion(text string) Version {
	m := versionText.FindStringSubmatch(text)
	if m == nil {
		return Version{}
	}
	return Version{Release: semver.Canonical("v" + m[1]), Early: m[2] != ""}
}

// String returns a semantic version, which sorts before the release if the build is early.
func (v Version) String() string {
	if v.Early {
		return v.Release + "-dev"
	}
	return v.Release
}

// Fix returns the release that rids the version of a bug, or "" if it has not the bug or there is
// none. An early build may have the bugs of its release already, and may lack its fixes.
func (v Version) Fix(b Bug) string {
	for _, version := range []string{v.Release, v.String()} {
		if b.Affects(version) {
			return b.FixedIn(version)
		}
	}
	return ""
}
