package check_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// unreadable returns a history in which three writes to A were acked and the read-back failed. atEnd changes the last
// description of the stream.
func unreadable(stream string, kind history.Kind, atEnd func(*history.Metadata)) history.History {
	h := history.History{Ops: ops(pub("1", 1), pub("2", 2), pub("3", 3)),
		Drains: []history.Drain{{Target: "A", At: 90, Err: "stream not found"}}}
	for i := range h.Ops {
		h.Ops[i].Kind, h.Ops[i].Key = kind, "k"+h.Ops[i].Value
	}
	description := history.Metadata{Target: stream, Status: history.StreamFound}
	h.Events = append(h.Events, observed("before", 1, description))
	atEnd(&description)
	h.Events = append(h.Events, observed("after", 100, description))
	return h
}

func TestAVanishedStreamHasLostItsAckedWrites(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		checker check.Checker
		stream  string
		kind    history.Kind
	}{
		{check.StreamAccounting{Target: "A"}, "A", history.Publish},
		{check.WorkQueue{Target: "A"}, "A", history.Publish},
		{check.Appends{Target: "A"}, "A", history.Append},
		{check.KVDurable{Target: "A"}, "KV_A", history.Put},
	} {
		gone := unreadable(c.stream, c.kind, absent)
		r := check.Judge(c.checker, &gone)
		if total := check.Of(c.checker).Headline(r); r.Verdict != check.Fail || total.Acked != 3 || total.Lost != 3 {
			t.Errorf("%s: %s with %d of %d lost: %s", c.checker.Name(), r.Verdict, total.Lost, total.Acked, r.Reason)
		}

		deleted := unreadable(c.stream, c.kind, absent)
		deletion := history.Change{Kind: history.ChangeDeleted, Stream: c.stream, From: 50, To: 60, Seen: true}
		deleted.Events = append(deleted.Events, deletion.Event())
		noEvidence := open(check.CodeDrainPartial)
		runTable(t, []tableCase{
			{"deleted by an operator", c.checker, deleted, noEvidence},
			{"no node answers", c.checker, unreadable(c.stream, c.kind, silent), noEvidence},
			{"still there", c.checker, unreadable(c.stream, c.kind, func(*history.Metadata) {}), noEvidence},
		})
	}
}

// The first description precedes the workload, so its message count says nothing about the loss.
func TestAVanishedStreamIsNotCalledEmpty(t *testing.T) {
	t.Parallel()
	h := unreadable("A", history.Publish, absent)
	r := check.Judge(check.StreamMetadata{Target: "A"}, &h)
	if r.Code != check.CodeStreamGone || strings.Contains(r.Witnesses[0].Text, "0 messages") {
		t.Errorf("%s: %+v", r.Code, r.Witnesses)
	}
}
