package check_test

import (
	"fmt"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestFirstSequenceAsConfigured(t *testing.T) {
	// stream has first_seq 1000. Two messages were acked from one sequence on, and those from another
	// on are left.
	stream := func(acked, left uint64) history.History {
		h := history.History{Events: []history.Event{history.MetadataEvent("before", history.Metadata{Target: "S",
			Status: history.StreamFound, Config: `{"first_seq":1000}`, First: left})}}
		for seq := acked; seq < acked+2; seq++ {
			id := fmt.Sprint("m", seq)
			h.Ops = append(h.Ops, history.Op{Kind: history.Append, Target: "S", Value: id, Seq: seq, Prev: seq - 1,
				Outcome: history.OK})
			if seq >= left {
				h.Items = append(h.Items, history.Item{Target: "S", Seq: seq, Value: id})
			}
		}
		h.Ops = ops(h.Ops...)
		h.Drains = []history.Drain{{Target: "S", At: 1000, Complete: true, Items: len(h.Items), First: left,
			Last: acked + 1}}
		return h
	}
	c := check.StreamAccounting{Target: "S", FirstAsConfigured: true}
	runTable(t, []tableCase{
		{"whole", c, stream(1000, 1000), pass},
		{"appends", check.Appends{Target: "S", FirstAsConfigured: true}, stream(1000, 1000), pass},
		{"the first message is lost", c, stream(1000, 1001), fail(check.CodeAckedMissing)},
		{"the first sequence is skipped", c, stream(1001, 1001), fail(check.CodeSequenceGap)},
		{"stored claims keep their verdict", check.StreamAccounting{Target: "S"}, stream(1000, 1000),
			fail(check.CodeSequenceGap)},
	})
}
