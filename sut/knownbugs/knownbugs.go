// Package knownbugs is what advice in a proof needs of the table of the known bugs of nats-server.
package knownbugs

import (
	"embed"

	"github.com/unibus/unibus/sut/internal/release"
	"github.com/unibus/unibus/sut/internal/serverbugs"
)

type (
	// Bug is one row of the table.
	Bug = serverbugs.Bug
	// Stream has the settings that bugs depend on.
	Stream = serverbugs.Stream
	// Origin is a stream that another one copies.
	Origin = serverbugs.Origin
	// Consumer has the settings of a consumer that bugs depend on.
	Consumer = serverbugs.Consumer
)

var (
	// Features has those of streams, by their words in the table.
	Features = serverbugs.Features
	// Source is the table and the code that reads it.
	Source = serverbugs.Source
)

// Version spells what a server says that it runs as the table does.
func Version(text string) string { return release.Parse(text).String() }

// Find returns the bug with an ID, or the zero Bug.
func Find(id string) Bug { return serverbugs.Find(id) }

// Symptoms says how bugs show in a run. Callers must not change them.
func Symptoms() []serverbugs.Symptom { return serverbugs.Symptoms() }

//go:embed knownbugs.go
var ownSource embed.FS

// Sources returns the files of this package and of the internal packages behind it, by their folders in the module.
func Sources() map[string]embed.FS {
	return map[string]embed.FS{
		"sut/knownbugs": ownSource, "sut/internal/release": release.Source, "sut/internal/serverbugs": serverbugs.Source,
	}
}
