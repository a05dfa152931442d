package replay

import (
	"cmp"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// missing returns the messages that the Raft log shows and the opened store lacks, although neither records their
// removal. A block's file may be gone, or cut short. Those that are only unseen may have left without a trace: the
// server drops tombstones with their block. marked is the first sequence by the store's mark.
func (t *tail) missing(messages server.StreamStore, files *seam.Appender, cfg server.StreamConfig,
	marked uint64) (lost, unseen seqset.Set, err error) {
	held, err := seqset.InStore(messages)
	if err != nil {
		return nil, nil, err
	}
	now := files.Extent()
	published := seqset.Range(t.snapshot.LastSeq+1, t.last)
	removed, purged := t.removed()
	gone := seqset.Union(seqset.Held(&t.snapshot), published).Within(seqset.Range(marked, now.LastSeq)).
		Without(held).Without(removed)
	if len(gone) > 0 && (t.crashed || len(t.steps) > 0 || gone[len(gone)-1].Last > now.FirstSeq) {
		gone = gone.Without(files.TombstonesSince(t.snapshot.LastSeq))
	}
	traceless := seqset.Range(1, purged)
	if cfg.Retention == server.InterestPolicy || cfg.Mirror != nil { // these skip sequences
		traceless = seqset.Union(traceless, published)
	}
	if marked > 0 && t.crashed { // a crash brings back what has expired since the mark
		cfg.MaxAge = 0
	}
	if absence.TrimsFront(cfg) || cfg.AllowMsgTTL || cfg.Retention == server.InterestPolicy {
		traceless = seqset.Union(traceless, seqset.Range(1, now.FirstSeq))
	}
	// Each publish can replace one message of its subject, and a crash can take that tombstone.
	lost = gone.Without(traceless)
	if cfg.MaxMsgsPer > 0 && lost.Len() <= published.Len() {
		lost = nil
	}
	return lost, gone.Without(lost), nil
}

// removed returns what the tail has removed by sequence, and up to where it has removed by subject or by count.
func (t *tail) removed() (exactly seqset.Set, upTo uint64) {
	if len(t.rollups) > 0 {
		upTo = t.rollups[len(t.rollups)-1]
	}
	for _, s := range t.steps {
		for _, r := range s.removals {
			switch {
			case r.snapshot != nil:
				exactly = append(exactly, seqset.Range(1, r.snapshot.LastSeq).Without(seqset.Held(r.snapshot))...)
			case r.delete != nil:
				exactly = append(exactly, seqset.Range(r.delete.Seq, min(r.delete.Seq, r.upTo))...)
			case isUnfiltered(r.purge.Request.Subject) && !r.keeps():
				exactly = append(exactly, seqset.Range(1, cmp.Or(r.purge.Request.Sequence, r.purge.LastSeq+1)-1)...)
			default:
				upTo = max(upTo, r.upTo)
			}
		}
	}
	return seqset.Union(exactly), upTo
}

// noteMissing must come before the snapshot moves, which would hide a loss.
func (f *followed) noteMissing(t *tail, cfg server.StreamConfig, marked uint64, log *slog.Logger) error {
	lost, unseen, err := t.missing(f.files.store, f.files.end, cfg, marked)
	if err != nil {
		return err
	}
	f.absences.Add(lost, unseen)
	f.absences.Opened(cfg)
	if len(lost) > 0 {
		log.Warn("the store lacks messages that its Raft log shows: the other replicas will be asked",
			"from", lost[0].First, "to", lost[len(lost)-1].Last)
	} else if len(t.steps) == 0 { // the snapshot stays
		return nil
	}
	return f.absences.Save()
}

// Absences returns nil for a replica that is too new to be followed.
func (k *Keeper) Absences(m seam.Machine) *absence.Record {
	if f := k.find(m); f != nil {
		return f.absences
	}
	return nil
}

// ConfineLoss keeps a replica's Raft snapshot from listing lost messages as deleted. A follower that got that
// snapshot would delete them too, and may have the last copy.
func (k *Keeper) ConfineLoss(m seam.Machine) {
	lost := k.Absences(m).Lost()
	if len(lost) == 0 {
		return
	}
	raft, node := seam.OpenRaft(k.Server), m.Group()
	if raft == nil || node == nil {
		return
	}
	if err := raft.Undelete(node, lost); err != nil {
		k.Log.Warn("a Raft snapshot lists lost messages as deleted; retry", "stream", m.Config().Name, "error", err)
	}
}
