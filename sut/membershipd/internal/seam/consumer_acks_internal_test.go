package seam

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

func TestFailedJobsAreThoseOfAFullSearch(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	var jobs exhaustedMessages
	for range 200 { // each is a term, or follows a reset
		const last = 40
		counts, pending := map[uint64]uint64{}, map[uint64]*server.Pending{}
		for seq := range uint64(last) {
			pending[seq+1] = new(server.Pending)
		}
		for floor := uint64(0); floor < last; {
			if seq := 1 + rng.Uint64N(last); pending[seq] != nil {
				counts[seq]++
				if counts[seq] == 2 {
					delete(pending, seq)
				}
			}
			for floor < last && pending[floor+1] == nil {
				floor++
			}
			upTo := rng.Uint64N(last + 1)
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(counts)), func(seq uint64) bool {
				return seq > upTo || pending[seq] != nil
			})
			if got := jobs.take(counts, pending, floor, upTo); !slices.Equal(got, want) {
				t.Fatalf("an ack of %d ends %v, want %v", upTo, got, want)
			}
		}
	}
}
