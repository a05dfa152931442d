// Package knownbugs exposes the table of known nats-server bugs to code outside sut, which cannot import
// sut/internal/serverbugs. The advice in a run's proof uses it to name the bugs that may explain a failure, and
// 'chaos check' to list the bugs of a running server.
package knownbugs

import (
	"embed"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/internal/serverbugs"
)

type (
	// Bug is one row of the table.
	Bug = serverbugs.Bug
	// Stream holds the stream settings that determine which bugs apply.
	Stream = serverbugs.Stream
	// Origin is the upstream of a mirror or source.
	Origin = serverbugs.Origin
	// Consumer holds the consumer settings that determine which bugs apply.
	Consumer = serverbugs.Consumer
)

var (
	// Features maps the words in Bug.Needs to stream features.
	Features = serverbugs.Features
	// Source is the table and the code that reads it.
	Source = serverbugs.Source
)

// Version converts the version that a server reports to the table's format, such as "v2.12.8" or "v2.12.8-dev". It
// returns "" if text is not a version.
func Version(text string) string { return release.Parse(text).String() }

// DaemonLacksFixes reports whether a membershipd that embeds this nats-server version has known data loss or security
// bugs. It returns false if text is not a version.
func DaemonLacksFixes(text string) bool { return release.Before(text, "v"+release.AllFixes) }

// All returns all known bugs. Callers must not modify the result.
func All() []Bug { return serverbugs.All() }

// Releases lists the releases that the table was compared with, the oldest first.
func Releases() []string { return serverbugs.Releases() }

// Fix returns the release to which v must be upgraded to fix b. It returns "" if v is not affected or no fix is known.
func Fix(b Bug, v release.Version) string { return serverbugs.Fix(b, v) }

// Find returns the bug with an ID, or the zero Bug.
func Find(id string) Bug { return serverbugs.Find(id) }

// Symptoms returns the failure codes that each bug can cause in a run. Callers must not modify the result.
func Symptoms() []serverbugs.Symptom { return serverbugs.Symptoms() }

//go:embed knownbugs.go
var ownSource embed.FS

// Sources returns the source files of this package and of the internal packages that it wraps, keyed by their
// directories in the module. Package reports includes them in its digest of all code that can affect a report.
func Sources() map[string]embed.FS {
	return map[string]embed.FS{
		"sut/knownbugs": ownSource, "sut/base/release": release.Source, "sut/internal/serverbugs": serverbugs.Source,
	}
}
