// Package serverbugs is the table of the known bugs of nats-server. 'chaos check', the track record,
// advice and exploration all take their facts from it.
package serverbugs

import (
	"embed"
	"fmt"
	"slices"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"
	"golang.org/x/mod/semver"
)

// A Bug is one entry of bugs.yaml.
type Bug struct {
	ID     string // the number of an issue or pull request, that of an advisory, or a name
	What   string // one sentence
	Link   string // a URL, or a path in this repository
	Credit string // who found it, if the link does not say
	Remedy string // what users do about documented behaviour, which no release will fix
	Test   string // of nats-server, if the entry rests on nothing else

	Releases  []Span // that have the bug, in order
	Estimated bool   // the first of them is not known

	// Loses is set if something acknowledged can be gone or altered, also on one replica, or if a consumer or a
	// copy skips it. A stall, a duplicate and an attack are no loss.
	Loses bool

	Severity string   // for 'chaos check', which leaves out bugs without one
	Needs    []string // features that must all be in use, see [Features]

	Shown []string // releases on which the track record reproduces it
	Clean []string // releases, or "membershipd", on which that scenario must pass
}

// A Span is the releases from one, up to and without another. Until is "" if no fix is known.
type Span struct{ From, Until string }

// UnmarshalText reads "v2.12.5..v2.12.6" or "v2.15.3..".
func (s *Span) UnmarshalText(text []byte) error {
	var ok bool
	s.From, s.Until, ok = strings.Cut(string(text), "..")
	if !ok || !semver.IsValid(s.From) || !s.has(s.From) {
		return fmt.Errorf("%q is no range of releases", text)
	}
	return nil
}

func (s Span) has(version string) bool {
	return semver.Compare(version, s.From) >= 0 && (s.Until == "" || semver.Compare(version, s.Until) < 0)
}

// Affects reports whether a version has the bug. One such as v2.15.4-dev lies between two releases.
func (b Bug) Affects(version string) bool {
	return slices.ContainsFunc(b.Releases, func(s Span) bool { return s.has(version) })
}

// FixedIn returns the first release after version that has the fix, or "". A line that gets the bug
// only in a later release does not have the fix before that.
func (b Bug) FixedIn(version string) string {
	for i, s := range b.Releases {
		returns := i+1 < len(b.Releases) && sameLine(b.Releases[i+1].From, s.Until)
		if !returns && semver.Compare(version, s.Until) < 0 {
			return s.Until
		}
	}
	return ""
}

// Source is the table and the code that reads it. The advice in a proof depends on them.
//
//go:embed bugs.yaml features.go serverbugs.go releases.go
var Source embed.FS

// A Symptom is how some bugs show in a run.
type Symptom struct {
	Codes []string            // of a failed claim
	Bugs  map[string][]string // by ID: what the run must have beside the needs of the bug
}

type contents struct {
	Newest, Unreleased []string
	Bugs               []Bug
	Symptoms           []Symptom
}

var table = sync.OnceValue(func() (c contents) {
	file, _ := Source.Open("bugs.yaml") // it is embedded
	d := yaml.NewDecoder(file)
	d.KnownFields(true)
	if err := d.Decode(&c); err != nil {
		panic(err) // the file is part of the program, and every test of the package reads it
	}
	return c
})

// All returns the table. Callers must not change it.
func All() []Bug { return table().Bugs }

// Symptoms returns those of the table. Callers must not change them.
func Symptoms() []Symptom { return table().Symptoms }

// Find returns the bug with an ID, or the zero Bug.
func Find(id string) Bug {
	if i := slices.IndexFunc(All(), func(b Bug) bool { return b.ID == id }); i >= 0 {
		return All()[i]
	}
	return Bug{}
}
