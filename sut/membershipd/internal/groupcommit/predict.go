package groupcommit

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file predicts what a publish or an ack will do to a store, before the server applies it.
//
// A change may join a group only if it just appends to the last block (see [seam.Appender.OnlyAppends]), which
// depends on the messages that it removes. For example, a publish to a full stream evicts the oldest message.
// If that is the only message left in its block, the server deletes the block's file at once, so the group must
// be synced first. A change whose effect cannot be predicted gets its own sync.
//
// A group is the writes that share one sync, and a block is one of the store's message files. The prediction is a
// seam.Change: the bytes appended and the messages removed. Each removal appends a small record, a tombstone.

const (
	maxEvictions = 64 // a publish that evicts more messages gets its own sync
	ttlDigits    = 10 // bytes of slack: the server may raise a TTL header to the delete marker TTL
)

// canGroupCommit reports whether a stream syncs every write, and the effect of its writes can be predicted.
func canGroupCommit(m seam.Machine) bool {
	switch cfg := m.Config(); {
	case cfg.Replicas > 1, cfg.Storage != server.FileStorage:
		return false
	// Other goroutines store these streams' messages, and keep their positions in other files.
	case cfg.Mirror != nil, len(cfg.Sources) > 0:
		return false
	// Deleting a consumer removes messages, without waiting for any lock that a group could hold.
	case cfg.Retention == server.InterestPolicy:
		return false
	case cfg.SubjectTransform != nil, cfg.AllowMsgCounter, cfg.AllowMsgSchedules: // the server rewrites the message
		return false
	}
	store := m.Store()
	if store == nil || m.Node() != nil { // a Raft log already syncs many messages at once
		return false
	}
	return seam.AppenderOf(store).SyncsEachWrite()
}

// predictPublish returns an upper bound on the effect of a publish, which the server may also refuse. known is
// false if the effect cannot be predicted.
func predictPublish(store server.StreamStore, cfg *server.StreamConfig,
	p seam.TakenPublish,
) (_ seam.Change, known bool) {
	// A rollup purges any number of messages.
	if seam.Header(p.Header, server.JSMsgRollup) != "" {
		return seam.Change{}, false
	}
	size := seam.RecordSize(p.Subject, p.Header, p.Body)
	if cfg.SubjectDeleteMarkerTTL > 0 {
		size += ttlDigits
	}
	replaced, known := predictSubjectEviction(store, cfg, p.Subject)
	if !known {
		return seam.Change{}, false
	}
	removes, known := appendLimitEvictions(replaced, store, cfg, size)
	return seam.Change{StoresMessage: true, AppendedBytes: size + seam.TombstoneSize*uint64(len(removes)),
		Removes: removes}, known
}

// predictAck returns the effect of acking the work queue message seq. The ack of a message that is gone has no
// effect.
func predictAck(store server.StreamStore, seq uint64) (_ seam.Change, known bool) {
	m, err := seam.Read(store.LoadMsg(seq, nil))
	if err != nil {
		return seam.Change{}, seam.IsAbsent(err)
	}
	return seam.Change{AppendedBytes: seam.TombstoneSize, Removes: []seam.Removal{removalOf(m)}}, true
}

// predictSubjectEviction returns the message, if any, that max_msgs_per_subject evicts for a new message on
// subject.
func predictSubjectEviction(store server.StreamStore, cfg *server.StreamConfig,
	subject string) (_ []seam.Removal, known bool) {
	if cfg.MaxMsgsPer <= 0 {
		return nil, true
	}
	switch count, limit := store.SubjectsTotals(subject)[subject], uint64(cfg.MaxMsgsPer); {
	case count < limit:
		return nil, true
	// The publish would evict several messages, or count is not that of a single subject.
	case count > limit, !server.IsValidLiteralSubject(subject):
		return nil, false
	}
	first, _, err := store.LoadNextMsg(subject, false, 0, nil)
	m, err := seam.Read(first, err)
	if err != nil {
		return nil, false
	}
	return []seam.Removal{removalOf(m)}, true
}

// appendLimitEvictions appends to removes the oldest messages that max_msgs and max_bytes evict for a new
// message of the given size, after the removals that are already listed.
func appendLimitEvictions(removes []seam.Removal, store server.StreamStore, cfg *server.StreamConfig,
	size uint64) (_ []seam.Removal, known bool) {
	hasLimit := cfg.MaxMsgs > 0 || cfg.MaxBytes > 0
	if cfg.Discard != server.DiscardOld || !hasLimit {
		return removes, true
	}
	var state server.StreamState
	store.FastState(&state)
	msgs, bytes := state.Msgs+1, state.Bytes+size
	for _, r := range removes {
		msgs, bytes = msgs-1, bytes-r.Size
	}
	for next := state.FirstSeq; exceeds(msgs, cfg.MaxMsgs) || exceeds(bytes, cfg.MaxBytes); {
		oldest, _, err := store.LoadNextMsg(">", true, next, nil)
		m, err := seam.Read(oldest, err)
		if err != nil || len(removes) == maxEvictions {
			return nil, false
		}
		if r := removalOf(m); !slices.Contains(removes, r) { // else the subject's limit evicts it already
			r.Oldest = true
			removes = append(removes, r)
			msgs--
			bytes -= r.Size
		}
		next = m.Seq + 1
	}
	return removes, true
}

func exceeds(amount uint64, limit int64) bool { return limit > 0 && amount > uint64(limit) }

func removalOf(m *seam.Message) seam.Removal {
	return seam.Removal{Seq: m.Seq, Size: seam.RecordSize(m.Subject, m.Header, m.Body)}
}
