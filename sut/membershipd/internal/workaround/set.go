package workaround

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file holds the run-time state of the workarounds for nats-server bugs, which table.go lists. The hooks
// offInTrial and recordActionInTrial do nothing in a release. In the test binaries of 'make seam', they turn one
// workaround off and record whether it acted, to find out whether a server version still needs it.

// State says whether a node uses a workaround.
type State string

// The states.
const (
	Enabled   State = "on"
	Disabled  State = "off"        // by the operator
	NotNeeded State = "not needed" // the embedded server has the fix
)

type states [len(table)]State

var defaults = statesFor(server.VERSION)

func statesFor(version string) (all states) {
	for id, w := range table {
		switch {
		case !w.NeededWith(version):
			all[id] = NotNeeded
		case offInTrial(ID(id)):
			all[id] = Disabled
		default:
			all[id] = Enabled
		}
	}
	return all
}

// A Set holds one node's switch and action counter for each workaround. A nil *Set is valid: it has all needed
// workarounds on, and counts nothing.
type Set struct {
	states  states
	actions [len(table)]atomic.Uint64
}

// New returns a Set with the named workarounds turned off. It fails if a name is unknown, if the workaround cannot be
// disabled, or if an enabled workaround depends on it.
func New(disable []string) (*Set, error) {
	s := &Set{states: defaults}
	for _, name := range disable {
		id, err := ByName(name)
		if err != nil {
			return nil, err
		}
		if why := table[id].Always; why != "" {
			return nil, fmt.Errorf("cannot disable the workaround %s: %s", name, why)
		}
		if s.On(id) {
			s.states[id] = Disabled
		}
	}
	for id, w := range table {
		for _, needed := range w.Needs {
			if s.On(ID(id)) && !s.On(needed) {
				return nil, fmt.Errorf("the workaround %s needs %s; disable both or neither", w.Name, needed)
			}
		}
	}
	return s, nil
}

// On reports whether a workaround may act.
func (s *Set) On(id ID) bool {
	if s == nil {
		return defaults[id] == Enabled
	}
	return s.states[id] == Enabled
}

// Count records that a workaround has acted. Do not call it for a check that found nothing to do.
func (s *Set) Count(id ID) {
	recordActionInTrial(id)
	if s != nil {
		s.actions[id].Add(1)
	}
}

// CountIf calls Count if acted is true.
func (s *Set) CountIf(acted bool, id ID) {
	if acted {
		s.Count(id)
	}
}

// CountIfOn reports whether a workaround is on, and if so counts an action. Call it once there is something to do.
func (s *Set) CountIfOn(id ID) bool {
	s.CountIf(s.On(id), id)
	return s.On(id)
}

// A Status is a workaround with its state and action count on one node.
type Status struct {
	Workaround

	State   State  `json:"state"`
	Actions uint64 `json:"actions"`
}

// List returns all workarounds, in the order of the table.
func (s *Set) List() []Status {
	if s == nil {
		s = &Set{states: defaults}
	}
	all := make([]Status, len(table))
	for id, w := range table {
		all[id] = Status{Workaround: w, State: s.states[id], Actions: s.actions[id].Load()}
	}
	return all
}

// Defaults lists the workarounds of a node that has disabled none.
func Defaults() []Status { return (*Set)(nil).List() }

type contextKey struct{}

// NewContext returns a context that carries s. This is how a Set reaches the daemon's public packages, whose
// signatures cannot mention an internal type.
func NewContext(ctx context.Context, s *Set) context.Context {
	return context.WithValue(ctx, contextKey{}, s)
}

// FromContext returns the Set in ctx. Outside a node it returns nil, which is a valid Set.
func FromContext(ctx context.Context) *Set {
	s, _ := ctx.Value(contextKey{}).(*Set)
	return s
}
