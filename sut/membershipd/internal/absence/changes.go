package absence

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// Repeat announces removals that a crash has undone, until done is called.
func (r *Record) Repeat() (done func()) {
	r.repeats.Store(true)
	return func() { r.repeats.Store(false) }
}

// changed takes the store's report that it has so many more messages. seq is 0 for several.
func (r *Record) changed(msgs int64, seq uint64, subject string) {
	switch {
	case msgs > 0:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.skipTo(seq - 1)
		r.stored = max(r.stored, seq)
	case r.repeats.Load():
	case seq > 0:
		r.noteEviction(seq)
		r.removedOne(seq, subject)
	default:
		r.noteEviction(0)
		r.removedSeveral(msgs < 0)
	}
}

func (r *Record) removedOne(seq uint64, subject string) {
	explained := r.applies() || r.limitsExplain(seq, subject)
	r.mu.Lock()
	defer r.mu.Unlock()
	if explained {
		r.gaps.Unseen.Remove(seq) // spans may have merged across it
	} else {
		r.addUnseen(seqset.Range(seq, seq))
	}
}

// limitsExplain reports whether expiry or a limit of the stream may have removed a message.
func (r *Record) limitsExplain(seq uint64, subject string) bool {
	cfg := r.config()
	if ExpiresUnlogged(cfg) {
		return true
	}
	if TrimsFront(cfg) && seq < r.state().FirstSeq {
		return true
	}
	return cfg.MaxMsgsPer > 0 && r.superseded(seq, subject)
}

// superseded reports whether a subject has a later message.
func (r *Record) superseded(seq uint64, subject string) bool {
	last, err := seam.Read(r.store.LoadLastMsg(subject, nil))
	return err == nil && last.Seq > seq
}

// removedSeveral follows a purge, a lower limit, a leader's snapshot or a truncation. The store does not say which
// messages are gone.
func (r *Record) removedSeveral(some bool) {
	var unseen seqset.Set
	state, applies := r.state(), r.applies()
	if !applies && some {
		unseen = r.absent()
		if TrimsFront(r.config()) {
			unseen = unseen.Within(seqset.Range(state.FirstSeq, state.LastSeq))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.state().LastSeq < r.stored:
		cut := seqset.Range(state.LastSeq+1, seqset.Endless)
		r.stored, r.gaps = state.LastSeq, r.gaps.without(cut)
		r.evicted.forget(cut)
	case applies: // a purge may cover what is lost
		r.addUnseen(r.gaps.Lost)
		r.gaps.Lost = nil
	default:
		r.addUnseen(unseen)
	}
}

// applies reports whether the stream is applying a publish, a deletion or a purge.
func (r *Record) applies() bool {
	idle := r.isolation.TryRLock()
	if idle {
		r.isolation.RUnlock()
	}
	return !idle
}

// TrimsFront reports whether a stream's limits remove its oldest messages.
func TrimsFront(cfg server.StreamConfig) bool {
	return cfg.MaxAge > 0 || cfg.Discard == server.DiscardOld && (cfg.MaxMsgs > 0 || cfg.MaxBytes > 0)
}

func (r *Record) skipTo(seq uint64) {
	if seq > r.stored {
		r.addUnseen(seqset.Range(r.stored+1, seq))
		r.stored = seq
	}
}

func (r *Record) addUnseen(more seqset.Set) { insert(&r.gaps.Unseen, more) }

// insert keeps a set within maxSpans.
func insert(s *seqset.Set, more seqset.Set) {
	for _, x := range more {
		s.Insert(x)
		if all := *s; len(all) > maxSpans {
			all[maxSpans/2].First = all[0].First
			*s = all[maxSpans/2:]
		}
	}
}
