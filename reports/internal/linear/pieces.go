package linear

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// pieceSteps is the least size of a piece. A set of so few steps fits one machine word.
const pieceSteps = 48

// piece is a stretch of one key's steps that no other step overlaps in time, with the state before
// it.
//
// The cost of the search grows with the square of the number of steps. But where no operation is in
// flight, every earlier step comes before every later one, and the state is known: revisions only
// grow, so the key holds the write with the highest one. The steps can be ordered exactly if each
// piece can.
type piece struct {
	steps []Step
	from  state
}

// pieces cuts the steps, which it sorts by invocation. It cuts neither after a step that may never
// return, nor after a write with an unknown revision.
func pieces(steps []Step, least int) []piece {
	slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(a.Call, b.Call) })
	var all []piece
	now := state{}
	begin, busy, from := 0, int64(-1), now // busy: the last return in the piece
	for i := range steps {
		st := &steps[i]
		if i-begin >= least && st.Call > busy {
			all = append(all, piece{steps[begin:i], from})
			begin, from = i, now
		}
		busy = max(busy, st.Return)
		switch {
		case !st.writes():
		case st.Rev == 0:
			busy = Never
		case st.Rev > now.rev:
			now = state{value: st.Op.Value, rev: st.Rev, exists: true}
		}
	}
	return append(all, piece{steps[begin:], from})
}

// endOpen bounds writes without an answer: a write took effect before the answer of any write with
// a higher revision.
func endOpen(steps []Step) {
	byRev := make([]*Step, 0, len(steps))
	for i := range steps {
		if steps[i].writes() && steps[i].Rev != 0 {
			byRev = append(byRev, &steps[i])
		}
	}
	slices.SortStableFunc(byRev, func(a, b *Step) int { return cmp.Compare(b.Rev, a.Rev) })
	earliest := int64(Never) // return of a write with a higher revision
	for i, above := 0, earliest; i < len(byRev); i++ {
		if i > 0 && byRev[i].Rev < byRev[i-1].Rev {
			earliest = above
		}
		above = min(above, byRev[i].Return)
		// one that had returned before this was invoked is for the search to find
		if st := byRev[i]; st.Return == Never && earliest >= st.Call {
			st.Return = earliest
		}
	}
}

// order searches for an order of all steps of a key. If there is none, it returns the piece without
// one.
func order(steps []Step, left time.Duration) (porcupine.CheckResult, piece) {
	deadline := time.Now().Add(left)
	endOpen(steps)
	for _, p := range pieces(steps, pieceSteps) {
		left := time.Until(deadline)
		if left <= 0 {
			return porcupine.Unknown, p
		}
		if verdict := p.search(left); verdict != porcupine.Ok {
			return verdict, p
		}
	}
	return porcupine.Ok, piece{}
}

func (p piece) search(left time.Duration) porcupine.CheckResult {
	ops := make([]porcupine.Operation, len(p.steps))
	for i := range p.steps {
		ops[i] = porcupine.Operation{Input: &p.steps[i], Call: p.steps[i].Call, Return: p.steps[i].Return}
	}
	return porcupine.CheckOperationsTimeout(registerModel(p.from), ops, left)
}
