// Package release compares versions of nats-server.
package release

import (
	"embed"
	"regexp"

	"golang.org/x/mod/semver"
)

// Source is the code of this package. The checkers use it, so it is part of their digest.
//
//go:embed release.go
var Source embed.FS

// A Version is what a server says that it runs.
type Version struct {
	Release string // such as "v2.12.8"; "" if the server names none
	Early   bool   // a build on the way to that release
}

var versionText = regexp.MustCompile(`(?i)^v?(\d+\.\d+\.\d+)` +
	`(-(?:rc|dev|devel|alpha|beta|pre|preview|nightly|(?:0\.)?\d{14})(?:[^a-z]|$))?`)

// Parse reads "2.12.8", "v2.12.8-RC.1" or Go's version of a commit. Unlike in semantic versioning, a
// vendor's suffix as in "2.12.8-fips" means the release itself.
func Parse(text string) Version {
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

// AtLeast reports whether a version is first, or a later one. A line such as "v2.11" includes its
// early builds, and "v2.11.0" does not.
func AtLeast(version, first string) bool {
	v := Parse(version).String()
	if first == semver.MajorMinor(first) {
		v = semver.MajorMinor(v)
	}
	return semver.Compare(v, first) >= 0
}

// Before reports whether a version is older than first. Like [AtLeast], it is false for text that
// names no release of nats-server, such as the daemon's version.
func Before(version, first string) bool { return AtLeast(version, "v2.0") && !AtLeast(version, first) }
