package replay_test

import (
	"testing"

	"github.com/unibus/unibus/sut/internal/mark"
)

// A deletion can drop the block that has the tombstones of evictions. Only the mark then keeps those messages away.
// The first deletion after a start moves it in any case, so this takes several rounds.
func TestEachDeletionAfterAnEvictionMovesTheMark(t *testing.T) {
	t.Parallel()
	for _, replicated := range []bool{true, false} {
		store := recorded(t, `"max_msgs":3`)
		reliesOnLog(t, store).Store(replicated)
		for round := range 3 {
			for range 4 {
				_, _, err := store.StoreMsg("S", nil, nil, 0)
				must(t, err)
			}
			first := store.State().FirstSeq
			_, err := store.RemoveMsg(first + 1)
			must(t, err)
			if got := mark.Read(appender(t, store).Dir()).FirstSeq; got != first {
				t.Errorf("replicated %t, round %d: the mark begins at %d, want %d", replicated, round, got, first)
			}
		}
	}
}
