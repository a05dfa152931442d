package replay

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// TestOnlyWhatNothingExplainsIsLost has a store that lacks 1, 4 and 5 without a trace, and has deleted 7.
func TestOnlyWhatNothingExplainsIsLost(t *testing.T) {
	t.Parallel()
	m, check := newMachine(t)
	messages := m.Store()
	for seq := range seqset.Range(1, 10).All {
		if seq == 1 || seq == 4 || seq == 5 {
			check(messages.SkipMsgs(seq, 1))
		} else {
			check(messages.StoreRawMsg("S", nil, nil, seq, 1, 0, false))
		}
	}
	_, err := messages.RemoveMsg(7)
	files := seam.AppenderOf(messages)
	check(err)
	purge := func(subject string) []removal {
		request := server.JSApiStreamPurgeRequest{Subject: subject, Sequence: 5}
		return []removal{{upTo: 10, purge: &seam.Purge{Request: request}}}
	}
	deletion := []removal{{upTo: 10, delete: &server.JSApiMsgDeleteRequest{Seq: 4}}}
	for name, c := range map[string]struct {
		cfg            server.StreamConfig
		logged, marked uint64 // publishes after the snapshot; the first sequence by the mark
		removals       []removal
		want           string // lost, unseen
	}{
		"no cause":           {want: "[1 4 5] []"},
		"no snapshot":        {logged: 10, want: "[1 4 5] []"},
		"the mark":           {marked: 2, want: "[4 5] []"},
		"a deletion":         {removals: deletion, want: "[1 5] []"},
		"a purge":            {removals: purge(""), want: "[5] []"},
		"a filtered purge":   {removals: purge("S"), want: "[] [1 4 5]"},
		"max_age":            {cfg: server.StreamConfig{MaxAge: time.Hour}, want: "[4 5] [1]"},
		"max_age and a mark": {cfg: server.StreamConfig{MaxAge: time.Hour}, marked: 1, want: "[1 4 5] []"},
		"no interest":        {cfg: server.StreamConfig{Retention: server.InterestPolicy}, logged: 6, want: "[4] [1 5]"},
		"few new values":     {cfg: server.StreamConfig{MaxMsgsPer: 1}, logged: 2, want: "[1 4 5] []"},
		"many new values":    {cfg: server.StreamConfig{MaxMsgsPer: 1}, logged: 3, want: "[] [1 4 5]"},
	} {
		log := raftLogTail{snapshot: server.StreamReplicatedState{FirstSeq: 1, LastSeq: 10 - c.logged}, lastSeq: 10,
			crashed: true, steps: []logStep{{removals: c.removals}}}
		lost, unseen, err := log.findMissing(messages, files, c.cfg, c.marked)
		if got := fmt.Sprint(slices.Collect(lost.All), slices.Collect(unseen.All)); got != c.want || err != nil {
			t.Errorf("%s: got %s, want %s: %v", name, got, c.want, err)
		}
	}
}
