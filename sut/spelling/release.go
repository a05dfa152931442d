package spelling

import "github.com/unibus/unibus/sut/internal/release"

// ReleaseBefore reports whether a nats-server version, such as "2.11.9-fips", is older than first, which is a release
// or a release line such as "v2.11". It returns false if version is not a nats-server version.
func ReleaseBefore(version, first string) bool { return release.Before(version, first) }
