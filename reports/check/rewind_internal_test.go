package check

import (
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestRewindExcusesOnlyAcksBeforeIt(t *testing.T) {
	for at, want := range map[int64]int{5: 1, 15: 2, 25: 1} {
		h := &history.History{Events: []history.Event{{Kind: "mark", Name: "back", At: at}}}
		for _, at := range []int64{10, 20} {
			h.Deliveries = append(h.Deliveries,
				history.Delivery{Target: "S", Kind: kindPull, Seq: 1, Asked: at, At: at, Ack: history.OK, Acked: at + 1})
		}
		if _, acks, _ := redelivered(h, "S", promiseConsumer, "back", "absent"); len(acks) != want {
			t.Errorf("with a rewind at %d, %d acks count as the first", at, len(acks))
		}
	}
}
