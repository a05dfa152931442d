package replicas

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/store"
)

func TestOnlyCurrentFilesAreCompared(t *testing.T) {
	replica := func(source, node string, messages uint64) history.Replica {
		return history.Replica{Target: "BUS/S", Source: source, Node: node, Msgs: messages, Last: 9}
	}
	both := []history.Replica{replica(history.SourceJsz, "n1", 5), replica(history.SourceBlocks, "n1", 5)}
	for inFiles, want := range map[uint64]bool{6: true, 7: true, 8: false} {
		h := &history.History{Replicas: append(slices.Clone(both), replica(history.SourceJsz, "n2", 7),
			replica(history.SourceBlocks, "n2", inFiles))}
		if filesLag(h, "BUS/S") == want {
			t.Errorf("with %d of 7 messages in its files, n2 is compared: %t", inFiles, !want)
		}
	}
}

func TestUnreadableFilesAreNotLag(t *testing.T) {
	for name, c := range map[string]struct {
		n1Last uint64 // in the files of n1; both nodes report 9
		n2Err  error
		lags   bool
	}{
		"unreadable":             {9, store.ErrMeta, false},
		"encrypted":              {9, store.ErrEncrypted, true},
		"unreadable and lagging": {8, store.ErrMeta, true},
	} {
		h := &history.History{Replicas: []history.Replica{
			{Target: "BUS/S", Source: history.SourceJsz, Node: "n1", Msgs: 9, Last: 9},
			{Target: "BUS/S", Source: history.SourceJsz, Node: "n2", Msgs: 9, Last: 9},
			{Target: "BUS/S", Source: history.SourceBlocks, Node: "n1", Msgs: c.n1Last, Last: c.n1Last},
			{Target: "BUS/S", Source: history.SourceBlocks, Node: "n2", Err: "read S: " + c.n2Err.Error()},
		}}
		if got := filesLag(h, "BUS/S"); got != c.lags {
			t.Errorf("%s: filesLag is %t", name, got)
		}
	}
}
