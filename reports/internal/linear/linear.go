// Package linear searches for an order of the operations on one key that a register with revisions
// could have produced.
package linear

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Never is the return of an operation without an answer.
const Never = math.MaxInt64

// prefixSearch bounds the search for the shortest prefix that cannot be ordered, which is only for
// the witness.
const prefixSearch = 5 * time.Second

// Step is one operation as the model sees it.
type Step struct {
	Op *history.Op
	// Rev is the revision of the write, or that the read returned. It is 0 for a write that was
	// never seen, and for a read that found no key.
	Rev          uint64
	Call, Return int64
	// Optional writes need not take effect. They never return, so they can come after everything else.
	Optional bool
}

// Outcome of a search.
type Outcome uint8

// Outcomes.
const (
	TimedOut Outcome = iota
	Ordered
	Impossible
)

// Search searches for an order of all steps of one key. If there is none, it describes the first
// answer that makes one impossible, and returns the operations in question.
func Search(steps []Step, timeout time.Duration) (out Outcome, why string, ops []*history.Op) {
	deadline := time.Now().Add(timeout)
	switch verdict, at := order(steps, timeout); verdict {
	case porcupine.Ok:
		return Ordered, "", nil
	case porcupine.Illegal:
		why, ops = firstImpossible(steps, at, time.Until(deadline))
		return Impossible, why, ops
	}
	return TimedOut, "", nil
}

func (st *Step) writes() bool { return st.Op.Kind != history.Get }

// state is the content of a key. After a write that was never seen, only a lower bound of its
// revision is known: it is above rev.
type state struct {
	value      string
	rev        uint64
	lowerBound bool
	exists     bool
}

// at reports whether the key can be at revision rev.
func (s state) at(rev uint64) bool {
	switch {
	case !s.exists:
		return rev == 0
	case s.lowerBound:
		return rev > s.rev
	}
	return rev == s.rev
}

// registerModel is a register with revisions that starts from a state.
func registerModel(from state) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return from },
		StepContext: func(_ context.Context, s, input, _ any) (bool, any) {
			ok, next := input.(*Step).apply(s.(state))
			return ok, next
		},
		Equal: func(a, b any) bool { return a.(state) == b.(state) },
		Hash:  func(s any) uint64 { return s.(state).rev * 0x9e3779b97f4a7c15 },
	}
}

// apply takes one step from s.
func (st *Step) apply(s state) (bool, state) {
	if st.Op.Kind == history.Get {
		return st.read(s)
	}
	allowed := true
	switch st.Op.Kind {
	case history.Create:
		allowed = !s.exists
	case history.Update:
		allowed = s.exists && s.at(st.Op.Prev) && (st.Rev == 0 || st.Rev > st.Op.Prev)
	}
	next := state{value: st.Op.Value, rev: st.Rev, exists: true}
	if st.Rev == 0 {
		next.rev, next.lowerBound = s.rev, true
		if st.Op.Kind == history.Update {
			next.rev = st.Op.Prev
		}
	} else if st.Rev <= s.rev {
		allowed = false // revisions only grow
	}
	if allowed {
		return true, next
	}
	return st.Optional, s
}

func (st *Step) read(s state) (bool, state) {
	if st.Rev == 0 && st.Op.Value == "" {
		return !s.exists, s
	}
	if !s.exists || s.value != st.Op.Value {
		return false, s
	}
	if st.Rev == 0 { // the client did not learn the revision
		return true, s
	}
	if !s.at(st.Rev) {
		return false, s
	}
	s.rev, s.lowerBound = st.Rev, false
	return true, s
}

// firstImpossible finds the first answer up to which the operations on the key cannot be ordered.
// Operations that had not returned by then are pending: reads are left out, writes may have taken
// effect. A prefix of a linearizable history is linearizable, so bisection finds the answer.
func firstImpossible(steps []Step, at piece, left time.Duration) (why string, ops []*history.Op) {
	why = text.Sprintf("its %d {operation|operations} cannot be ordered", len(steps))
	deadline := time.Now().Add(max(min(left, prefixSearch), time.Second))
	rets := returns(at.steps)
	lo, hi := 0, len(rets)-1
	for lo < hi {
		mid := (lo + hi) / 2
		part := piece{prefix(at.steps, rets[mid].Return), at.from}
		switch part.search(max(time.Until(deadline), time.Millisecond)) {
		case porcupine.Illegal:
			hi = mid
		case porcupine.Ok:
			lo = mid + 1
		default:
			return why, nil
		}
	}
	if hi < 0 {
		return why, nil
	}
	st := rets[hi]
	all := returns(steps)
	n := slices.IndexFunc(all, func(r Step) bool { return r.Op == st.Op }) + 1
	return text.Sprintf("the first %d of %d {answer|answers} cannot be ordered; the last of them is %s", n, len(all), st),
		lastWriteBefore(steps, st)
}

// returns are the steps that return, in that order.
func returns(steps []Step) []Step {
	rets := slices.DeleteFunc(slices.Clone(steps), func(st Step) bool { return st.Return == Never })
	slices.SortStableFunc(rets, func(a, b Step) int { return cmp.Compare(a.Return, b.Return) })
	return rets
}

// String describes the operation.
func (st Step) String() string {
	if st.Op.Kind == history.Get {
		return fmt.Sprintf("get %d, which read %q at revision %d", st.Op.ID, st.Op.Value, st.Rev)
	}
	return fmt.Sprintf("%s %d, which wrote %q at revision %d (expected %d)", st.Op.Kind, st.Op.ID, st.Op.Value, st.Rev,
		st.Op.Prev)
}

// lastWriteBefore pairs the step with the highest revision that had been acked before it was
// invoked.
func lastWriteBefore(steps []Step, st Step) []*history.Op {
	var best *Step
	for i := range steps {
		if s := &steps[i]; s.writes() && s.Return < st.Call && (best == nil || s.Rev > best.Rev) {
			best = s
		}
	}
	if best == nil {
		return []*history.Op{st.Op}
	}
	return []*history.Op{best.Op, st.Op}
}

// prefix returns the steps as they were at time t.
func prefix(steps []Step, t int64) []Step {
	var out []Step
	for _, st := range steps {
		switch {
		case st.Call > t:
			continue
		case st.Return > t && st.Op.Kind == history.Get:
			continue
		case st.Return > t:
			st.Return, st.Optional = Never, true
		}
		out = append(out, st)
	}
	return out
}
