// Package cause finds what went wrong first in a failed run.
//
//	failed claims ──┐
//	warnings ───────┼─> events in the order of time ─> which explains which ─> chains, the gravest first
//	exits of apps ──┘          (events.go)                 (rules.go)
//
// Time alone links nothing: an event explains another only if both concern the same stream, instance or
// message. The same holds for faults (faults.go). No verdict depends on this package.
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

// Finding is a claim that failed, or a warning of a claim.
type Finding struct {
	ID      string
	OfApp   bool
	Warning bool // it may explain a failure, and needs no explanation
	Spec    check.Spec
	Result  check.Result
	Harm    check.Harm
}

// Chain is an event that no other one explains, with the failures that go back to it. Indexes are those of the
// findings that [Trace] got.
type Chain struct {
	// The first of Failures tells of the event. Its consequences follow in the order of time.
	Failures []int
	Exit     *conduct.Exit // the event, if it is one
	// Otherwise the event is this witness of this finding, which is the first failure or a warning.
	Finding int
	Witness check.Witness
	// Unexplained is the first evidence that keeps the first failure from being a consequence; zero for none.
	Unexplained check.Witness
	Exposure    Exposure

	root *event
	harm check.Harm // the gravest of its failures
}

// Trace puts each failure into one chain. The chain with the gravest harm comes first, and of equal ones the
// earliest. Otherwise the failures keep their order. It also returns the exposure of each warning, by its index.
func Trace(h *history.History, findings []Finding) (chains []Chain, warnings map[int]Exposure) {
	if len(findings) == 0 {
		return nil, nil
	}
	t, warnings := newTimeline(h, findings), map[int]Exposure{}
	t.link()
	for i, f := range findings {
		if f.Warning {
			warnings[i] = t.exposureOf(t.shown[i][0])
			continue
		}
		root, harm := t.rootOf(i), harmOf(f)
		k := slices.IndexFunc(chains, func(c Chain) bool { return c.root == root })
		if k < 0 {
			k, chains = len(chains), append(chains, t.newChain(root, harm))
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
		return cmp.Or(cmp.Compare(a.harm, b.harm), wholeStream, cmp.Compare(t.turnOf(a.root), t.turnOf(b.root)))
	})
	return chains, warnings
}

func (t *timeline) newChain(root *event, harm check.Harm) Chain {
	c := Chain{Exit: root.exit, Finding: root.finding, Witness: root.witness, Exposure: t.exposureOf(root), root: root,
		harm: harm}
	if t.isFailure(root) && root.cause != nil {
		c.Unexplained = t.unexplained(root.finding).witness
	}
	return c
}

// turnOf orders chains by time. A failure that another one explains in part comes after it.
func (t *timeline) turnOf(root *event) int64 {
	if root.cause == nil {
		return root.at
	}
	return max(root.at, min(t.turnOf(t.origin(root.cause)), never-1)+1)
}

// harmOf knows that an application which is down is an outage. Its code only says that a figure is out of bounds.
func harmOf(f Finding) check.Harm {
	if f.ID == ClaimExits || f.ID == ClaimRecovers {
		return check.HarmOutage
	}
	return f.Harm
}

// rootOf returns the event that a failure goes back to. A failure is a consequence only if all of its evidence is
// explained. Otherwise it needs a fix of its own.
func (t *timeline) rootOf(failure int) *event {
	first := t.shown[failure][0]
	if t.unexplained(failure) != nil {
		return first
	}
	return t.origin(first.cause)
}

// origin returns the root of the chain that has a cause.
func (t *timeline) origin(cause *event) *event {
	switch {
	case t.isFailure(cause):
		return t.rootOf(cause.finding)
	case cause.cause == nil:
		return cause
	}
	return t.origin(cause.cause)
}

// unexplained returns the first event of a failure that has no cause, or nil.
func (t *timeline) unexplained(failure int) *event {
	for _, e := range t.shown[failure] {
		if e.cause == nil {
			return e
		}
	}
	return nil
}

// link gives each event the earliest one that explains it. What is proven comes before a warning.
func (t *timeline) link() {
	lasting, byMessage := t.candidates()
	for _, e := range t.events {
		for _, cause := range slices.Concat(lasting, byMessage[e.message]) {
			if cause.kind < e.kind && t.isBetter(cause, e.cause) && t.explains(cause, e) {
				e.cause = cause
			}
		}
	}
}

func (t *timeline) isBetter(cause, other *event) bool {
	return other == nil || cmp.Or(trueFirst(!t.isWarning(cause), !t.isWarning(other)), byTime(cause, other)) < 0
}

// candidates returns the events that may explain others. A record can have as many events as operations. So of
// those that differ only in their time, the first stands for all.
func (t *timeline) candidates() (lasting []*event, byMessage map[string][]*event) {
	type subject struct {
		finding                   int
		instance, stream, message string
	}
	seen, byMessage := map[subject]bool{}, map[string][]*event{}
	for _, e := range t.events {
		s := subject{finding: e.finding, instance: e.witness.Instance, stream: e.witness.Stream}
		if e.kind.ofOneMessage() {
			s.message = e.message
		}
		switch {
		case e.exit != nil:
			lasting = append(lasting, e)
		case seen[s]:
		case e.kind.ofOneMessage():
			seen[s], byMessage[e.message] = true, append(byMessage[e.message], e)
		default:
			seen[s], lasting = true, append(lasting, e)
		}
	}
	return lasting, byMessage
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
