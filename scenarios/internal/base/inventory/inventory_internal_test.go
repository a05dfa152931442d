package inventory

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

func TestAnInventoryHoldsOnlyWhatTheStateProves(t *testing.T) {
	for name, c := range map[string]struct {
		state jetstream.StreamState
		holds []uint64
	}{
		"new":           {},
		"emptied":       {state: jetstream.StreamState{FirstSeq: 6, LastSeq: 5}},
		"gaps unlisted": {state: jetstream.StreamState{FirstSeq: 2, LastSeq: 7, Msgs: 3}},
		"no gap":        {jetstream.StreamState{FirstSeq: 2, LastSeq: 3, Msgs: 2}, []uint64{2, 3}},
		"gaps": {jetstream.StreamState{FirstSeq: 2, LastSeq: 7, Msgs: 2, Deleted: []uint64{7, 3, 4, 4, 6}},
			[]uint64{2, 5}},
	} {
		v := withState(history.Inventory{}, c.state)
		got := slices.DeleteFunc([]uint64{0, 1, 2, 3, 4, 5, 6, 7, 8}, func(seq uint64) bool { return !v.Holds(seq) })
		if !slices.Equal(got, c.holds) {
			t.Errorf("%s: %+v holds %v, want %v", name, v, got, c.holds)
		}
	}
}
