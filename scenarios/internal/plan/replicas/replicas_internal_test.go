package replicas

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/history"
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
