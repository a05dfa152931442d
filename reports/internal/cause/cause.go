// Package cause finds what went wrong first in a failed run.
//
//	failed claims ──┐
//	                ├─> events in the order of time ─> which explains which ─> chains, the gravest first
//	exits of apps ──┘          (events.go)                 (rules.go)
//
// Time alone links nothing: an event explains another only if both concern the same stream, instance or
// message. No verdict depends on this package.
package cause

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
)

// Ids of the claims about the lives of an application's instances.
const (
	ClaimExits    = "app-exits"
	ClaimRecovers = "app-recovers"
)

// Failure is a claim that failed.
type Failure struct {
	ID     string
	OfApp  bool
	Spec   check.Spec
	Result check.Result
	Harm   check.Harm
}

// Chain is an event that no other one explains, with the failures that go back to it.
type Chain struct {
	// Failures are indexes of those given to [Chains]. The first one tells of the event. Its consequences
	// follow in the order of time.
	Failures []int
	Exit     *conduct.Exit // the event, if it is one
	// Disturbed is the time at which to look for its fault; 0 if the record ties none to it.
	Disturbed int64

	root *event
	harm check.Harm // the gravest of its failures
}

// Chains puts each failure into one chain. The chain with the gravest harm comes first, and of equal ones the
// earliest. Otherwise the failures keep their order.
func Chains(h *history.History, failures []Failure) (chains []Chain) {
	if len(failures) == 0 {
		return nil
	}
	t := newTimeline(h, failures)
	for i := range failures {
		root, harm := t.rootOf(i), harmOf(failures[i])
		k := slices.IndexFunc(chains, func(c Chain) bool { return c.root == root })
		if k < 0 {
			k, chains = len(chains), append(chains, Chain{Exit: root.exit, Disturbed: root.disturbed, root: root, harm: harm})
		}
		chains[k].Failures, chains[k].harm = append(chains[k].Failures, i), min(chains[k].harm, harm)
	}
	for _, c := range chains {
		slices.SortStableFunc(c.Failures, func(i, j int) int {
			a, b := t.shown[i][0], t.shown[j][0]
			return cmp.Or(trueFirst(a == c.root, b == c.root), byTime(a, b))
		})
	}
	slices.SortStableFunc(chains, func(a, b Chain) int {
		wholeStream := trueFirst(a.root.kind == streamLost, b.root.kind == streamLost) // is more than some messages
		return cmp.Or(cmp.Compare(a.harm, b.harm), wholeStream, byTime(a.root, b.root))
	})
	return chains
}

// harmOf knows that an application which is down is an outage. Its code only says that a figure is out of bounds.
func harmOf(f Failure) check.Harm {
	if f.ID == ClaimExits || f.ID == ClaimRecovers {
		return check.HarmOutage
	}
	return f.Harm
}

// rootOf returns the event that a failure goes back to. A failure is a consequence only if all of its evidence is
// explained. Otherwise it needs a fix of its own.
func (t *timeline) rootOf(failure int) *event {
	first := t.shown[failure][0]
	if slices.ContainsFunc(t.shown[failure], func(e *event) bool { return t.causeOf(e) == nil }) {
		return first
	}
	for cause := t.causeOf(first); ; cause = t.causeOf(cause) {
		if cause.exit == nil {
			return t.rootOf(cause.failure)
		}
		if t.causeOf(cause) == nil {
			return cause
		}
	}
}

// causeOf returns the earliest event that explains e, or nil.
func (t *timeline) causeOf(e *event) *event {
	for _, cause := range t.events {
		if cause.kind < e.kind && t.explains(cause, e) {
			return cause
		}
	}
	return nil
}

func byTime(a, b *event) int { return cmp.Compare(a.at, b.at) }

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
