// Package workaround lists what the daemon does against bugs of nats-server, with a switch and a counter for each.
//
// The code of a workaround lives with the part that it concerns, and asks the node's [Set] before it acts. Its tests
// have the directive "//workaround:test NAME" in their doc comment. 'make seam' runs them with and without it.
package workaround

import (
	"fmt"
	"slices"

	"golang.org/x/mod/semver"
)

// Harm is the worst that a bug does.
type Harm string

// The kinds of harm.
const (
	Loss   Harm = "loss" // of an acknowledged message, or of its delivery
	Outage Harm = "outage"
	Wrong  Harm = "wrong result"
	Slow   Harm = "slow"  // by a factor of ten or more
	Minor  Harm = "minor" // a new bug of this kind gets no workaround
)

// A Workaround is what can be switched or retired alone.
type Workaround struct {
	Name    string   `json:"name"`
	Harm    Harm     `json:"harm"`
	Bug     string   `json:"bug"`                // what plain nats-server does
	BugIDs  []string `json:"bug_ids,omitempty"`  // in the list of known bugs, which has the first versions
	FixedIn string   `json:"fixed_in,omitempty"` // the first version of nats-server without the bug
	Kept    string   `json:"kept,omitempty"`     // why it stays on where the bug is fixed
	Always  string   `json:"always,omitempty"`   // why an operator cannot turn it off
	Needs   []ID     `json:"-"`                  // must be on while this one is
}

// Fixed takes a version of nats-server, such as "2.15.3".
func (w Workaround) Fixed(version string) bool { return w.FixedIn != "" && !before(version, w.FixedIn) }

// NeededWith reports whether the workaround is on by default with that version.
func (w Workaround) NeededWith(version string) bool { return !w.Fixed(version) || w.Kept != "" }

func before(version, other string) bool { return semver.Compare("v"+version, "v"+other) < 0 }

// String returns the name.
func (id ID) String() string { return table[id].Name }

// Named returns the row with a name.
func Named(name string) (ID, error) {
	i := slices.IndexFunc(table[:], func(w Workaround) bool { return w.Name == name })
	if i < 0 {
		return 0, fmt.Errorf("there is no workaround %q; 'membershipd workarounds' lists them", name)
	}
	return ID(i), nil
}
