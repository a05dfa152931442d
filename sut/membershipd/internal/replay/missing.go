package replay

import (
	"cmp"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file detects messages that a store has lost, for example because a block's file was deleted or
// truncated.
//
// At startup, the snapshot and the tail of the Raft log show which messages should exist. A message that the
// store lacks is accounted for if the mark, a tombstone or a log entry records its removal. Any other message
// is either "unseen", if it could have been removed without a trace, or "lost". Both sets are kept in the replica's
// absence record (package absence).
//
// The tail is the part of the log after the snapshot, with one step per entry (tail.go). A block is one of the
// store's message files, and a tombstone is a record in it that marks a message as removed. The mark is a small
// file that states the stream's first sequence (recorder.go).
//
// For example, the snapshot lists messages 1 to 10 of a stream without limits, the tail deletes message 4, and the
// store lacks 4 and 7. Message 7 is lost, unless it has a tombstone.

// findMissing returns the messages that the Raft log shows and the store lacks, although neither records their
// removal. Unseen messages may have been removed legitimately, since the server drops tombstones together with
// their block. Lost messages have no such explanation. markedFirstSeq is the first sequence according to the
// store's mark.
func (t *raftLogTail) findMissing(messages server.StreamStore, appender *seam.Appender, cfg server.StreamConfig,
	markedFirstSeq uint64) (lost, unseen seqset.Set, err error) {
	stored, err := seqset.InStore(messages)
	if err != nil {
		return nil, nil, err
	}
	extent := appender.Extent()                                // the store's first and last sequence
	published := seqset.Range(t.snapshot.LastSeq+1, t.lastSeq) // by the tail
	removed, purgedUpTo := t.removedSeqs()
	// Messages before the mark are removed, and messages after the store's end are yet to be replayed.
	expected := seqset.Union(seqset.Held(&t.snapshot), published).Intersect(seqset.Range(markedFirstSeq, extent.LastSeq))
	unexplained := expected.Without(stored).Without(removed)
	// Look for tombstones, unless the node stopped cleanly with an empty tail and only the oldest messages are
	// missing.
	hasInteriorGap := len(unexplained) > 0 && unexplained[len(unexplained)-1].Last > extent.FirstSeq
	if len(unexplained) > 0 && (t.crashed || len(t.steps) > 0 || hasInteriorGap) {
		unexplained = unexplained.Without(appender.TombstonesSince(t.snapshot.LastSeq))
	}
	// After a crash, messages that expired since the mark was written are back in the store, so max_age
	// explains no absence.
	if markedFirstSeq > 0 && t.crashed {
		cfg.MaxAge = 0
	}
	lost = unexplained.Without(removableWithoutTrace(cfg, published, purgedUpTo, extent.FirstSeq))
	// With max_msgs_per_subject, each publish in the tail can have replaced one message whose tombstone the
	// crash lost. So up to that many missing messages count as unseen.
	if cfg.MaxMsgsPer > 0 && lost.Len() <= published.Len() {
		lost = nil
	}
	return lost, unexplained.Without(lost), nil
}

// removableWithoutTrace returns the sequences that a healthy store may lack although no log entry names them.
// published has the sequences that the tail has assigned, purgedUpTo is from removedSeqs, and firstSeq is the store's
// first sequence.
func removableWithoutTrace(cfg server.StreamConfig, published seqset.Set, purgedUpTo, firstSeq uint64) seqset.Set {
	seqs := seqset.Range(1, purgedUpTo)
	skipsSequences := cfg.Retention == server.InterestPolicy || cfg.Mirror != nil
	if skipsSequences {
		seqs = seqset.Union(seqs, published)
	}
	removesOldest := absence.LimitsRemoveOldest(cfg) || cfg.AllowMsgTTL || cfg.Retention == server.InterestPolicy
	if removesOldest {
		seqs = seqset.Union(seqs, seqset.Range(1, firstSeq))
	}
	return seqs
}

// removedSeqs returns the sequences that the tail is known to have removed. Roll-ups and purges by subject or with
// keep do not name their sequences; upTo is the highest sequence that they can have removed.
func (t *raftLogTail) removedSeqs() (exactly seqset.Set, upTo uint64) {
	if len(t.rollups) > 0 {
		upTo = t.rollups[len(t.rollups)-1]
	}
	for _, s := range t.steps {
		for _, r := range s.removals {
			switch {
			case r.snapshot != nil:
				exactly = append(exactly, seqset.Range(1, r.snapshot.LastSeq).Without(seqset.Held(r.snapshot))...)
			case r.delete != nil:
				// The range is empty if the message did not exist yet.
				exactly = append(exactly, seqset.Range(r.delete.Seq, min(r.delete.Seq, r.upTo))...)
			case isUnfiltered(r.purge.Request.Subject) && !r.isPurgeWithKeep():
				firstKept := cmp.Or(r.purge.Request.Sequence, r.purge.LastSeq+1) // no sequence means everything
				exactly = append(exactly, seqset.Range(1, firstKept-1)...)
			default:
				upTo = max(upTo, r.upTo)
			}
		}
	}
	return seqset.Union(exactly), upTo
}

// recordMissing adds the missing messages to the replica's absence record. It must be called before the Raft snapshot
// is moved past the applied entries of the tail (skip.go), because the new snapshot describes the store as it is and
// would hide the loss.
func (r *trackedReplica) recordMissing(t *raftLogTail, cfg server.StreamConfig, markedFirstSeq uint64,
	log *slog.Logger) error {
	lost, unseen, err := t.findMissing(r.recorder.store, r.recorder.appender, cfg, markedFirstSeq)
	if err != nil {
		return err
	}
	r.absences.AddGaps(lost, unseen)
	r.absences.InitPresumedEvictions(cfg) // notes which removed messages the stream's limits may have evicted
	if len(lost) > 0 {
		log.Warn("the store lacks messages that its Raft log shows: the other replicas will be asked",
			"from", lost[0].First, "to", lost[len(lost)-1].Last)
	} else if len(t.steps) == 0 { // without a tail the snapshot stays as it is, so there is no need to save
		return nil
	}
	return r.absences.Save()
}

// Absences returns the record of a replica's missing messages, or nil if the replica is not tracked yet.
func (k *Tracker) Absences(m seam.Machine) *absence.Record {
	if replica := k.find(m); replica != nil {
		return replica.absences
	}
	return nil
}

// UnmarkLostAsDeleted keeps a replica's Raft snapshot from listing lost messages as deleted. A follower that got that
// snapshot would delete them too, and may have the last copy.
func (k *Tracker) UnmarkLostAsDeleted(m seam.Machine) {
	lost := k.Absences(m).Lost() // a nil record has none
	if len(lost) == 0 {
		return
	}
	raft := seam.RaftOf(k.Server) // package seam gives access to nats-server's internals
	node := m.Group()
	if raft == nil || node == nil {
		return
	}
	if err := raft.UndeleteInSnapshot(node, lost); err != nil {
		k.Log.Warn("a Raft snapshot lists lost messages as deleted; will retry",
			"stream", m.Config().Name, "error", err)
	}
}
