// Package cause groups the failures of a run by their root cause, so that a report can lead with the
// failure to fix first. [Trace] is the entry point.
//
// # Problem
//
// One defect often fails several claims. For example, a worker exits at a failed publish and is not
// restarted. Its consumer falls silent, and accepted requests have no effect. Three claims fail, but
// there is only one thing to fix.
//
// # Approach
//
//   - Each witness of a failed claim or warning becomes an event, and so does each exit of an instance
//     that a failure concerns (events.go).
//   - Each event is linked to the earliest event that explains it (rules.go). A warning is chosen only
//     if no failure or exit explains the event.
//   - A failure is a consequence only if all of its events are explained. It then joins the [Chain] of
//     its first event's root. Otherwise it starts a chain.
//   - Each root gets an [Exposure]: the faults that a report may name for it (faults.go).
//
// # Terms
//
// A claim is a checked statement about the run, and a failure is a claim that failed. A finding is a failure or a
// warning, and a witness is one piece of its evidence. An instance is one replica of the user's application. A message
// is identified by the unique value of the request that caused it, or by the key that a 'follows' rule names. Its trail
// is its publishes, deliveries and acks.
//
// # Invariants
//
// The links are heuristics, so no verdict may depend on this package. It only orders and groups
// failures, and each failure is in exactly one chain.
//
// Closeness in time is not enough for a link. Both events must concern the same stream, instance or
// message, unless one concerns the whole cluster or the whole application. The kinds of event are ordered from causes,
// such as a server crash, to symptoms, such as an unavailable application. An event explains only events of a later
// kind, which rules out cycles.
package cause

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/conduct"
)

// IDs of the claims about the lifecycle of an application's instances.
const (
	ClaimExits    = "app-exits"
	ClaimRecovers = "app-recovers"
)

// A Finding is a failed claim, or a claim's warning.
type Finding struct {
	ID      string
	OfApp   bool // the claim is about the application, not the cluster
	Warning bool // a warning may explain a failure, but is not listed in Chain.Failures
	Spec    check.Spec
	Result  check.Result
	Harm    check.Harm
}

// A Chain is a root event with the failures that it explains. Its indexes refer to the findings passed
// to [Trace].
type Chain struct {
	// Failures starts with the failure that reports the root event, if there is one. The consequences
	// follow, sorted by time.
	Failures []int
	Exit     *conduct.Exit // the root event, if that is an exit
	// If Exit is nil, the root event is Witness, which belongs to the finding at RootIndex. That finding is the first
	// failure or a warning.
	RootIndex int
	Witness   check.Witness
	// Unexplained is set if the first witness of Failures[0] has a cause, but some other witness has none. It is the
	// first witness without a cause.
	Unexplained check.Witness
	Exposure    Exposure

	root *event
	harm check.Harm // the most severe harm among its failures; lower is worse
}

// Trace puts each failure into exactly one chain. Chains are sorted by the severity of their harm, then
// with lost streams first, and then by time. Trace also returns the exposure of each warning, keyed by
// its index in findings.
func Trace(h *history.History, findings []Finding) (chains []Chain, warnings map[int]Exposure) {
	if len(findings) == 0 {
		return nil, nil
	}
	t := newTimeline(h, findings)
	warnings = map[int]Exposure{}
	t.link()
	for i, f := range findings {
		if f.Warning {
			warnings[i] = t.exposureOf(t.byFinding[i][0])
			continue
		}
		root := t.rootOfFailure(i)
		harm := harmOf(f)
		k := slices.IndexFunc(chains, func(c Chain) bool { return c.root == root })
		if k < 0 {
			k = len(chains)
			chains = append(chains, t.newChain(root, harm))
		}
		chains[k].Failures = append(chains[k].Failures, i)
		chains[k].harm = min(chains[k].harm, harm)
	}
	for _, c := range chains {
		slices.SortStableFunc(c.Failures, func(i, j int) int {
			a, b := t.byFinding[i][0], t.byFinding[j][0]
			return cmp.Or(trueFirst(a == c.root, b == c.root), byTime(a, b))
		})
	}
	slices.SortStableFunc(chains, func(a, b Chain) int {
		wholeStream := trueFirst(a.root.kind == streamLost, b.root.kind == streamLost) // worse than losing messages
		return cmp.Or(cmp.Compare(a.harm, b.harm), wholeStream, cmp.Compare(t.sortTime(a.root), t.sortTime(b.root)))
	})
	return chains, warnings
}

func (t *timeline) newChain(root *event, harm check.Harm) Chain {
	c := Chain{Exit: root.exit, RootIndex: root.finding, Witness: root.witness, Exposure: t.exposureOf(root),
		root: root, harm: harm}
	if t.isFailure(root) && root.cause != nil {
		c.Unexplained = t.firstUnexplained(root.finding).witness
	}
	return c
}

// sortTime returns the time by which a chain is sorted. A root has a cause if it is the first event of a failure that
// is explained only in part. Its chain then sorts after the chain of that cause.
func (t *timeline) sortTime(root *event) int64 {
	if root.cause == nil {
		return root.at
	}
	causeTime := t.sortTime(t.rootOfEvent(root.cause))
	justAfterCause := min(causeTime, never-1) + 1 // never+1 would overflow
	return max(root.at, justAfterCause)
}

// harmOf returns a finding's harm. An application that is down counts as an outage, although the code
// of such a finding only says that a limit was exceeded.
func harmOf(f Finding) check.Harm {
	if f.ID == ClaimExits || f.ID == ClaimRecovers {
		return check.HarmOutage
	}
	return f.Harm
}

// rootOfFailure returns the root event of a failure's chain. A failure with any unexplained evidence needs a
// separate fix, so it is its own root.
func (t *timeline) rootOfFailure(failure int) *event {
	first := t.byFinding[failure][0]
	if t.firstUnexplained(failure) != nil {
		return first
	}
	return t.rootOfEvent(first.cause)
}

// rootOfEvent returns the root of the chain that e belongs to. The events of one failure stay together, so e follows
// its own cause only if it is an exit or belongs to a warning.
func (t *timeline) rootOfEvent(e *event) *event {
	switch {
	case t.isFailure(e):
		return t.rootOfFailure(e.finding)
	case e.cause == nil:
		return e
	}
	return t.rootOfEvent(e.cause)
}

// firstUnexplained returns the first event of a failure that has no cause, or nil.
func (t *timeline) firstUnexplained(failure int) *event {
	for _, e := range t.byFinding[failure] {
		if e.cause == nil {
			return e
		}
	}
	return nil
}

// link sets the cause of each event to the best event that explains it.
func (t *timeline) link() {
	general, byMessage := t.candidates()
	for _, e := range t.events {
		for _, cause := range slices.Concat(general, byMessage[e.message]) {
			if cause.kind < e.kind && t.isBetterCause(cause, e.cause) && t.explains(cause, e) {
				e.cause = cause
			}
		}
	}
}

// isBetterCause reports whether cause is preferred to other, which may be nil. Failures and exits take precedence over
// warnings, and then the earlier event wins.
func (t *timeline) isBetterCause(cause, other *event) bool {
	switch {
	case other == nil:
		return true
	case t.isWarning(cause) != t.isWarning(other):
		return t.isWarning(other)
	}
	return cause.at < other.at
}

// candidates returns the events that may explain others. Events that can only explain the fate of their
// own message are in byMessage, and the rest in general. A history can have as many events as operations,
// so among events that differ only in time, only the first is kept. All exits are kept.
func (t *timeline) candidates() (general []*event, byMessage map[string][]*event) {
	type key struct {
		finding                   int
		instance, stream, message string
	}
	seen := map[key]bool{}
	byMessage = map[string][]*event{}
	for _, e := range t.events {
		if e.exit != nil {
			general = append(general, e)
			continue
		}
		k := key{finding: e.finding, instance: e.witness.Instance, stream: e.witness.Stream}
		if e.kind.isPerMessage() {
			k.message = e.message
		}
		if seen[k] {
			continue
		}
		seen[k] = true
		if e.kind.isPerMessage() {
			byMessage[e.message] = append(byMessage[e.message], e)
		} else {
			general = append(general, e)
		}
	}
	return general, byMessage
}

func byTime(a, b *event) int { return cmp.Compare(a.at, b.at) }

// trueFirst compares two booleans for sorting, with true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
