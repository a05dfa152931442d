package spelling

import "github.com/unibus/unibus/sut/internal/release"

// ReleaseBefore reports whether a version of nats-server, such as "2.11.9-fips", is older than a release or
// a line such as "v2.11". It is false for text that names no release.
func ReleaseBefore(version, first string) bool { return release.Before(version, first) }
