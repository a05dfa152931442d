// Package workaround is the registry of the daemon's workarounds for nats-server bugs. Each has a name, a switch with
// which an operator can disable it, and a counter of how often it has acted.
//
// A workaround's code lives in the package that it concerns, and consults the node's [Set] before it acts. Its tests
// have the directive "//workaround:test NAME" in their doc comment. 'make seam' runs those tests with and without the
// workaround, to find out whether a given nats-server version still needs it; see the trial command.
package workaround

import (
	"fmt"
	"slices"

	"golang.org/x/mod/semver"
)

// Harm is the worst consequence of a bug.
type Harm string

// The kinds of harm.
const (
	Loss   Harm = "loss" // of an acknowledged message, or of its delivery
	Outage Harm = "outage"
	Wrong  Harm = "wrong result"
	Slow   Harm = "slow"  // by a factor of ten or more
	Minor  Harm = "minor" // a new bug of this kind gets no workaround
)

// A Workaround describes a unit that can be disabled or retired on its own.
type Workaround struct {
	Name    string   `json:"name"`
	Harm    Harm     `json:"harm"`
	Bug     string   `json:"bug"`                // what plain nats-server does
	BugIDs  []string `json:"bug_ids,omitempty"`  // in the list of known bugs, which has the first affected versions
	FixedIn string   `json:"fixed_in,omitempty"` // the first version of nats-server without the bug
	Kept    string   `json:"kept,omitempty"`     // why it stays on even if the server has the fix
	Always  string   `json:"always,omitempty"`   // why an operator cannot turn it off
	Needs   []ID     `json:"-"`                  // workarounds that must be on while this one is
}

// Fixed reports whether the bug is fixed in the given nats-server version, such as "2.15.3".
func (w Workaround) Fixed(version string) bool {
	return w.FixedIn != "" && !versionBefore(version, w.FixedIn)
}

// NeededWith reports whether the workaround is on by default with the given nats-server version.
func (w Workaround) NeededWith(version string) bool { return !w.Fixed(version) || w.Kept != "" }

func versionBefore(version, other string) bool { return semver.Compare("v"+version, "v"+other) < 0 }

// String returns the name.
func (id ID) String() string { return table[id].Name }

// ByName returns the ID of the workaround with the given name.
func ByName(name string) (ID, error) {
	i := slices.IndexFunc(table[:], func(w Workaround) bool { return w.Name == name })
	if i < 0 {
		return 0, fmt.Errorf("there is no workaround %q; 'membershipd workarounds' lists them", name)
	}
	return ID(i), nil
}
