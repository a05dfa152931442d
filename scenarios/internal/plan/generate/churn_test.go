package generate_test

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
)

// Removed messages can return after a crash if their removal empties a block whose file the server keeps. A run shows
// that only if it has such a removal, and if nothing removes the returned messages again before the audit.
func TestChurnEmptiesBlocksInTheMiddleOfAStore(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		stream   string
		features []string
		removals []string
	}{
		{"S1", []string{"churn"}, []string{"rollup of several", "purge of several", "delete"}},
		{"KV_B1", []string{"churn", "kv"}, []string{"rollup of several", "purge of several"}}, // it denies deletes
	} {
		t.Run(c.stream, func(t *testing.T) {
			t.Parallel()
			g := &generate.Generator{Features: c.features, Clients: 1, Streams: 1, Rate: 5000}
			h := record(t, g, 1, 1, 900)
			if r := check.Judge(check.JetStream{}, h); r.Verdict != check.Pass {
				t.Errorf("%s: %s", r.Verdict, r.Reason)
			}
			exposed := replayStore(h, c.stream).exposedRemovals()
			t.Log(exposed)
			for _, kind := range c.removals {
				if exposed[kind] == 0 {
					t.Errorf("no %s has emptied a block that the server keeps", kind)
				}
			}
		})
	}
}

// A storeModel estimates how a file store lays out a stream's messages in blocks.
type storeModel struct {
	config jetstream.StreamConfig
	live   []storedMessage // the oldest first
	// evictions has, for each block, the messages that the per-subject limit removed while it was the last block.
	// Their tombstones are in that block.
	evictions     map[int][]storedMessage
	block, filled int // the last block, and its bytes
	blockSize     int
	emptiers      []removal
}

type storedMessage struct {
	seq          uint64
	subject      string
	block, bytes int
}

// A removal is a request that removed the last live message of a block.
type removal struct {
	kind string
	last storedMessage
}

// replayStore applies the confirmed requests of a history, which must come from a single client.
func replayStore(h *history.History, stream string) *storeModel {
	m := &storeModel{evictions: map[int][]storedMessage{}}
	ops := slices.SortedFunc(slices.Values(h.Ops), func(a, b history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	for _, op := range ops {
		var answer struct {
			jetstream.PubAck
			Error json.RawMessage
		}
		if op.Wire == nil || len(op.Wire.Answers) == 0 ||
			json.Unmarshal([]byte(op.Wire.Answers[0].Data), &answer) != nil || answer.Error != nil {
			continue
		}
		if answer.Stream == stream {
			m.publish(op, answer.Sequence)
		} else if api, ok := strings.CutSuffix(op.Key, "."+stream); ok {
			m.call(strings.TrimPrefix(api, jetstream.DefaultAPIPrefix), []byte(op.Wire.Data))
		}
	}
	return m
}

func (m *storeModel) call(api string, body []byte) {
	var r jetstream.StreamPurgeRequest // a delete request has the same key "seq"
	_ = json.Unmarshal(body, &r)       // the server has accepted it
	switch api {
	case "STREAM.CREATE", "STREAM.UPDATE":
		m.config = jetstream.StreamConfig{}
		_ = json.Unmarshal(body, &m.config)
		size := 4 << 20
		if m.config.MaxBytes > 0 && m.config.MaxBytes < 128_000 {
			size = 32_000
		}
		m.blockSize = cmp.Or(m.blockSize, size)
	case "STREAM.MSG.DELETE":
		m.remove("delete", func(x storedMessage) bool { return x.seq == r.Sequence })
	case "STREAM.PURGE":
		m.remove("purge", func(x storedMessage) bool {
			return history.Matches(cmp.Or(r.Subject, ">"), x.subject) && (r.Sequence == 0 || x.seq < r.Sequence)
		})
	}
}

func (m *storeModel) publish(op history.Op, seq uint64) {
	const overhead = 30 // of a record
	size := overhead + len(op.Key) + len(op.Wire.Data) + op.Wire.Padding
	if m.filled += size; m.filled > m.blockSize {
		m.block, m.filled = m.block+1, size
	}
	m.live = append(m.live, storedMessage{seq, op.Key, m.block, size})
	if limit := m.config.MaxMsgsPerSubject; limit > 0 && m.count(op.Key) > limit {
		i := slices.IndexFunc(m.live, func(x storedMessage) bool { return x.subject == op.Key })
		m.evictions[m.block] = append(m.evictions[m.block], m.live[i])
		m.live = slices.Delete(m.live, i, i+1)
	}
	for m.config.MaxBytes > 0 && m.bytes() > m.config.MaxBytes {
		m.live = m.live[1:]
	}
	if scope := op.Wire.Get(jetstream.MsgRollup); scope != "" {
		m.remove("rollup", func(x storedMessage) bool {
			return x.seq < seq && (scope == jetstream.MsgRollupAll || x.subject == op.Key)
		})
	}
}

func (m *storeModel) remove(kind string, selects func(storedMessage) bool) {
	removed := slices.DeleteFunc(slices.Clone(m.live), func(x storedMessage) bool { return !selects(x) })
	if len(removed) > 1 {
		kind += " of several"
	}
	for _, x := range removed {
		m.live = slices.DeleteFunc(m.live, func(y storedMessage) bool { return y == x })
		if x.block < m.block && !slices.ContainsFunc(m.live, func(y storedMessage) bool { return y.block == x.block }) {
			m.emptiers = append(m.emptiers, removal{kind, x})
		}
	}
}

// exposedRemovals counts, by kind, the removals that a crash at the end would visibly undo if the store had not
// recorded them: the emptied block has a tombstone that is still needed, and the per-subject limit has room.
func (m *storeModel) exposedRemovals() map[string]int {
	counts := map[string]int{}
	for _, r := range m.emptiers {
		kept := len(m.live) > 0 && slices.ContainsFunc(m.evictions[r.last.block], func(x storedMessage) bool {
			return x.block < r.last.block && x.seq > m.live[0].seq
		})
		if kept && m.count(r.last.subject) < m.config.MaxMsgsPerSubject {
			counts[r.kind]++
		}
	}
	return counts
}

func (m *storeModel) count(subject string) (n int64) {
	for _, x := range m.live {
		if x.subject == subject {
			n++
		}
	}
	return n
}

func (m *storeModel) bytes() (n int64) {
	for _, x := range m.live {
		n += int64(x.bytes)
	}
	return n
}
