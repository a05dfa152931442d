// Package release parses and compares nats-server versions, including pre-releases and vendor builds.
package release

import (
	"embed"
	"regexp"

	"golang.org/x/mod/semver"
)

// Source is this package's source code. The checkers depend on the package, so it is part of the digest that
// identifies their version.
//
//go:embed fixes.go release.go
var Source embed.FS

// A Version is the parsed version that a server reports.
type Version struct {
	Release string // such as "v2.12.8"; "" if the server names none
	Early   bool   // a pre-release or development build that precedes Release
}

var versionText = regexp.MustCompile(`(?i)^v?(\d+\.\d+\.\d+)` +
	`(-(?:rc|dev|devel|alpha|beta|pre|preview|nightly|(?:0\.)?\d{14})(?:[^a-z]|$))?`)

// Parse parses a version such as "2.12.8", "v2.12.8-RC.1" or a Go pseudo-version. Unlike in semantic versioning, a
// vendor's suffix, as in "2.12.8-fips", means the release itself. Parse returns the zero Version for other text.
func Parse(text string) Version {
	m := versionText.FindStringSubmatch(text)
	if m == nil {
		return Version{}
	}
	return Version{Release: semver.Canonical("v" + m[1]), Early: m[2] != ""}
}

// String returns v as a semantic version. An early build has the suffix "-dev", so it sorts before its release.
func (v Version) String() string {
	if v.Early {
		return v.Release + "-dev"
	}
	return v.Release
}

// AtLeast reports whether version is first or later. If first is a release line such as "v2.11", the pre-releases of
// v2.11.0 count too; if it is "v2.11.0", they do not.
func AtLeast(version, first string) bool {
	v := Parse(version).String()
	if first == semver.MajorMinor(first) {
		v = semver.MajorMinor(v)
	}
	return semver.Compare(v, first) >= 0
}

// Before reports whether version is older than first. Like [AtLeast], it returns false for text that is not a
// nats-server version, such as membershipd's own version.
func Before(version, first string) bool { return AtLeast(version, "v2.0") && !AtLeast(version, first) }
