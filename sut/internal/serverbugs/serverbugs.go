// Package serverbugs provides the table of known nats-server bugs, which is embedded from bugs.yaml.
//
// It is the single source of these facts for 'chaos check', for the advice in a run's report, for exploration, and for
// the track record, which is the set of scenarios that reproduce known bugs.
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
	ID     string // the number of an issue, pull request or security advisory, or a name
	What   string // one sentence
	Link   string // a URL, or a path in this repository
	Credit string // who found it, if the link does not say
	Remedy string // what users can do, if this is documented behaviour that no release will change
	Test   string // the nats-server test that shows the bug, if that is the only evidence

	Releases  []Span // the affected releases, oldest first
	Estimated bool   // the first affected release is an estimate

	// Loses is set if acknowledged data can be lost or altered, even on a single replica, or if a consumer, mirror or
	// source can skip it. Stalls, duplicates and attacks do not count as loss.
	Loses bool

	Severity string   // for 'chaos check', which leaves out bugs without one
	Needs    []string // features that must all be in use, see [Features]

	Shown []string // releases on which the track record reproduces it
	Clean []string // releases, or "membershipd", on which the reproducing scenario must pass
}

// A Span is the range of releases from From up to, but not including, Until. Until is "" if no fix is known.
type Span struct{ From, Until string }

// UnmarshalText reads "v2.12.5..v2.12.6" or "v2.15.3..".
func (s *Span) UnmarshalText(text []byte) error {
	var ok bool
	s.From, s.Until, ok = strings.Cut(string(text), "..")
	if !ok || !semver.IsValid(s.From) || !s.contains(s.From) {
		return fmt.Errorf("%q is not a range of releases: write v2.12.5..v2.12.6, or v2.15.3.. if there is no fix", text)
	}
	return nil
}

func (s Span) contains(version string) bool {
	return semver.Compare(version, s.From) >= 0 && (s.Until == "" || semver.Compare(version, s.Until) < 0)
}

// Affects reports whether version has the bug. A pre-release such as v2.15.4-dev sorts between v2.15.3 and v2.15.4.
func (b Bug) Affects(version string) bool {
	return slices.ContainsFunc(b.Releases, func(s Span) bool { return s.contains(version) })
}

// FixedIn returns the first release after version that has the fix, or "". It skips the end of a span if the bug
// appears again later in the same release line: that line had not yet got the bug, so it does not have the fix.
func (b Bug) FixedIn(version string) string {
	for i, s := range b.Releases {
		reintroduced := i+1 < len(b.Releases) && sameLine(b.Releases[i+1].From, s.Until)
		if !reintroduced && semver.Compare(version, s.Until) < 0 {
			return s.Until
		}
	}
	return ""
}

// Source holds the table and the code that reads it. The advice in a run's proof depends on both.
//
//go:embed bugs.yaml features.go serverbugs.go releases.go
var Source embed.FS

// A Symptom links the failure codes of a run to the bugs that can cause them.
type Symptom struct {
	Codes []string            // the failure codes of a claim
	Bugs  map[string][]string // by bug ID: the features and faults that the run must have in addition to Bug.Needs
}

type tableContents struct {
	Newest     []string // for each release line, the last release that the table was compared with
	Unreleased []string // version numbers that were skipped
	Bugs       []Bug
	Symptoms   []Symptom
}

var table = sync.OnceValue(func() (c tableContents) {
	file, _ := Source.Open("bugs.yaml") // it is embedded
	d := yaml.NewDecoder(file)
	d.KnownFields(true)
	if err := d.Decode(&c); err != nil {
		panic(err) // the file is part of the program, and every test of the package reads it
	}
	return c
})

// All returns all known bugs. Callers must not modify the result.
func All() []Bug { return table().Bugs }

// Symptoms returns the table's symptoms. Callers must not modify the result.
func Symptoms() []Symptom { return table().Symptoms }

// Find returns the bug with an ID, or the zero Bug.
func Find(id string) Bug {
	if i := slices.IndexFunc(All(), func(b Bug) bool { return b.ID == id }); i >= 0 {
		return All()[i]
	}
	return Bug{}
}
