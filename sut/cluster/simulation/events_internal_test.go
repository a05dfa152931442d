package simulation

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestEventsComeInOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var q eventQueue
	popped := map[uint64]bool{}
	const events = 2000
	for seq := range uint64(events) {
		q.push(event{at: rng.Int64N(50), seq: seq})
		for len(q) > 0 && (rng.IntN(3) == 0 || seq == events-1) {
			next := q.pop()
			popped[next.seq] = true
			if slices.ContainsFunc(q, func(e event) bool { return e.before(next) }) {
				t.Fatalf("%v has passed an earlier event", next)
			}
		}
	}
	if len(popped) != events {
		t.Errorf("%d of %d events came", len(popped), events)
	}
}
