package history_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestChangeRemoves(t *testing.T) {
	purge := history.Change{Kind: history.ChangePurged, Stream: "S", Subject: "a.*.>", FirstSeq: 3, LastSeq: 1<<60 + 1,
		Seen: true}
	if got := history.Changes(&history.History{Events: []history.Event{purge.Event()}}); !slices.Equal(got,
		[]history.Change{purge}) {
		t.Fatalf("the record has %+v", got)
	}
	for _, c := range []struct {
		seq     uint64
		subject string
		want    bool
	}{
		{3, "a.b.c", true}, {purge.LastSeq, "a.b.c.d", true}, {3, "", true},
		{2, "a.b.c", false}, {purge.LastSeq + 1, "a.b.c", false}, {3, "a.b", false}, {3, "b.b.c", false},
	} {
		if purge.Removes(c.seq, c.subject) != c.want {
			t.Errorf("Removes(%d, %q) is not %v", c.seq, c.subject, c.want)
		}
	}
}
