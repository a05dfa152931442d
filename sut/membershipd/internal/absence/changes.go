package absence

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file classifies a store's changes as they happen.
//
// The store's callback says that messages are gone, but not why. A removal is explained if the stream is applying a
// publish, a deletion or a purge at that moment, or if its limits or expiry can account for it. Any other removal
// makes the sequence Unseen, as does a sequence that the store skips.
//
// The Record explains to other replicas why this replica lacks a message. It lists the Lost sequences, which the
// Raft log shows without a removal, and the Unseen ones, for which no cause is known. Every other missing sequence
// counts as Removed on purpose, which allows a vote to delete the other replicas' copies. So doubt must lead to
// Unseen.

// IgnoreRemovals makes the record ignore removals until done is called. Use it while repeating removals that a
// crash has undone, which would otherwise count as unexplained.
func (r *Record) IgnoreRemovals() (done func()) {
	r.ignoringRemovals.Store(true)
	return func() { r.ignoringRemovals.Store(false) }
}

// onStoreUpdate is the store's callback. delta is the change in the number of messages, and seq is the affected
// sequence, or 0 if there may be several.
//
// noteEviction separately lists the messages that a publish pushed out of a full stream (evictions.go).
func (r *Record) onStoreUpdate(delta int64, seq uint64, subject string) {
	switch {
	case delta > 0:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.markUnseenUpTo(seq - 1) // any sequences that the store has skipped
		r.lastStoredSeq = max(r.lastStoredSeq, seq)
	case r.ignoringRemovals.Load():
	case seq > 0:
		r.noteEviction(seq)
		r.removedOne(seq, subject)
	default:
		r.noteEviction(seq) // seq is 0
		r.removedSeveral(delta < 0)
	}
}

// removedOne classifies the removal of a single message.
func (r *Record) removedOne(seq uint64, subject string) {
	explained := r.isApplying() || r.limitsExplain(seq, subject)
	r.mu.Lock()
	defer r.mu.Unlock()
	if explained {
		r.gaps.Unseen.Remove(seq) // Unseen may contain seq without cause; see insertBounded
	} else {
		r.addUnseen(seqset.Range(seq, seq))
	}
}

// limitsExplain reports whether expiry or a limit of the stream may have removed a message.
func (r *Record) limitsExplain(seq uint64, subject string) bool {
	cfg := r.config()
	// With per-message TTLs and no delete markers, any message can expire at any time without a log entry.
	if ExpiresUnlogged(cfg) {
		return true
	}
	if LimitsRemoveOldest(cfg) && seq < r.state().FirstSeq {
		return true
	}
	return cfg.MaxMsgsPer > 0 && r.superseded(seq, subject)
}

// superseded reports whether a subject has a later message, so that max_msgs_per_subject may have removed seq.
func (r *Record) superseded(seq uint64, subject string) bool {
	last, err := seam.Read(r.store.LoadLastMsg(subject, nil))
	return err == nil && last.Seq > seq
}

// removedSeveral classifies a purge, a lowered limit, a leader's snapshot or a truncation. The store does not say
// which messages are gone, so an unexplained removal makes all missing sequences unseen, apart from the oldest ones
// if the limits explain those.
func (r *Record) removedSeveral(anyRemoved bool) {
	var unseen seqset.Set
	state := r.state()
	applying := r.isApplying()
	if !applying && anyRemoved {
		unseen = r.missingFromStore()
		if LimitsRemoveOldest(r.config()) {
			unseen = unseen.Intersect(seqset.Range(state.FirstSeq, state.LastSeq))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	// Read the state again under the lock. A message that was stored since the first read has raised lastStoredSeq,
	// and would look like a truncation.
	case r.state().LastSeq < r.lastStoredSeq: // truncated: the sequences will be used again
		cut := seqset.Range(state.LastSeq+1, seqset.MaxSeq)
		r.lastStoredSeq = state.LastSeq
		r.gaps = r.gaps.without(cut)
		r.evicted.forget(cut)
	case applying: // a purge may have covered the lost messages, so their loss is no longer proven
		r.addUnseen(r.gaps.Lost)
		r.gaps.Lost = nil
	default:
		r.addUnseen(unseen)
	}
}

// isApplying reports whether the stream is applying a publish, a deletion or a purge. nats-server holds the stream's
// isolation lock during each of them.
func (r *Record) isApplying() bool {
	idle := r.isolation.TryRLock()
	if idle {
		r.isolation.RUnlock()
	}
	return !idle
}

// LimitsRemoveOldest reports whether a stream's limits remove its oldest messages.
func LimitsRemoveOldest(cfg server.StreamConfig) bool {
	return cfg.MaxAge > 0 || cfg.Discard == server.DiscardOld && (cfg.MaxMsgs > 0 || cfg.MaxBytes > 0)
}

// markUnseenUpTo marks the sequences after r.lastStoredSeq, up to seq, as unseen. The caller must hold r.mu.
func (r *Record) markUnseenUpTo(seq uint64) {
	if seq > r.lastStoredSeq {
		r.addUnseen(seqset.Range(r.lastStoredSeq+1, seq))
		r.lastStoredSeq = seq
	}
}

func (r *Record) addUnseen(more seqset.Set) { insertBounded(&r.gaps.Unseen, more) }

// insertBounded adds more to s. When s exceeds maxSpans, its older half is merged into one span, so s may then also
// contain sequences that were never added.
func insertBounded(s *seqset.Set, more seqset.Set) {
	for _, span := range more {
		s.Insert(span)
		if all := *s; len(all) > maxSpans {
			all[maxSpans/2].First = all[0].First
			*s = all[maxSpans/2:]
		}
	}
}
