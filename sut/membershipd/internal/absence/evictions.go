package absence

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// Evictions is a replica's word on what the stream's limits have removed. Nodes of different releases exchange it:
// only add fields.
type Evictions struct {
	// The replica has evicted these for a new message, or has seen that all replicas lacked them. Spans merge, so
	// this holds only for sequences that it lacks.
	Known seqset.Set `json:"known,omitempty"`
	// It had removed these before its start, or has heard that another replica evicted them.
	Presumed seqset.Set `json:"presumed,omitempty"`
	// It is ready for a healing that brings these back. A release before 0.7.0 wants none.
	Wanted seqset.Set `json:"wanted,omitempty"`
}

// evictions is the part of a Record behind Evictions. It stays empty while the stream evicts evenly.
type evictions struct {
	recent, settled, presumed seqset.Set

	limits  limits // see NoteLimits
	routine routine
}

// routine is what a replica has evicted in its ordinary work: by the same limits, and since it was last away.
type routine struct {
	at     seqset.Set
	limits limits
	last   time.Time
}

type limits struct {
	Msgs       int64 `json:"msgs"`
	Bytes      int64 `json:"bytes"`
	PerSubject int64 `json:"per_subject"`
}

func limitsOf(cfg server.StreamConfig) limits {
	l := limits{PerSubject: cfg.MaxMsgsPer}
	if cfg.Discard == server.DiscardOld {
		l.Msgs, l.Bytes = cfg.MaxMsgs, cfg.MaxBytes
	}
	return l
}

// ExpiresUnlogged reports whether messages expire out of order, and without an entry. Markers are entries.
func ExpiresUnlogged(cfg server.StreamConfig) bool {
	return cfg.AllowMsgTTL && cfg.SubjectDeleteMarkerTTL == 0
}

// evictsUnevenly reports whether sound replicas can evict different messages. Each removes some messages at a moment
// of its own, so a write finds one replica at a limit while another has room.
func evictsUnevenly(cfg server.StreamConfig) bool {
	l := limitsOf(cfg)
	counts := l.Msgs > 0 || l.Bytes > 0 || l.PerSubject > 1 // a subject's only message goes in any case
	return counts && (ExpiresUnlogged(cfg) || cfg.Retention != server.LimitsPolicy)
}

// Opened takes the stream's settings at a start, after Add. A store's files do not tell an eviction from another
// removal. A replica presumes nothing if its limits have changed since it last agreed with the others.
func (r *Record) Opened(cfg server.StreamConfig) {
	var gone seqset.Set
	if evictsUnevenly(cfg) {
		gone = r.absent()
	}
	if cfg.MaxMsgsPer <= 1 {
		gone = gone.Within(seqset.Range(1, r.state().FirstSeq))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.agreed != (limits{}) && r.agreed != limitsOf(cfg) {
		gone = nil
	}
	r.evicted = evictions{presumed: gone.Without(r.gaps.Lost).Without(r.gaps.Unseen), limits: limitsOf(cfg)}
}

// Agrees follows a comparison that has found nothing wrong with the replica.
func (r *Record) Agrees() error {
	if r == nil || !evictsUnevenly(r.config()) {
		return nil
	}
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	r.agreed = r.evicted.limits
	known := r.agreed == r.saved.Agreed
	r.mu.Unlock()
	if known {
		return nil
	}
	return r.save()
}

// noteEviction takes each removal; seq is 0 for several. It leaves out what a replica evicts while its expiry is held:
// that replica may be full of overdue messages, or may have missed an edit.
func (r *Record) noteEviction(seq uint64) {
	if !r.applies() {
		return
	}
	cfg := r.config()
	if !evictsUnevenly(cfg) || r.expiry.Held() {
		return
	}
	state := r.state()
	r.mu.Lock()
	defer r.mu.Unlock()
	if state.LastSeq <= r.stored { // the store reports a new message after those that it evicts
		return
	}
	gone := seqset.Range(seq, seq)
	if seq == 0 { // whole blocks
		gone = seqset.Range(1, max(state.FirstSeq, 1)-1)
	}
	e := &r.evicted
	if e.routine.limits != limitsOf(cfg) {
		e.routine = routine{limits: limitsOf(cfg)}
	}
	e.routine.last = time.Now()
	insert(&e.routine.at, gone)
	insert(&e.recent, gone)
}

// Routine returns which of these sequences the present limits have evicted, and when they last evicted any.
func (r *Record) Routine(at seqset.Set) (_ seqset.Set, last time.Time) {
	if r == nil {
		return nil, last
	}
	now := limitsOf(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.evicted.routine.limits != now {
		return nil, last
	}
	return at.Within(r.evicted.routine.at), r.evicted.routine.last
}

// BreakRoutine takes a replica that was away. It may have been full only because it had missed some news.
func (r *Record) BreakRoutine() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evicted.routine = routine{}
}

// Evicts reports whether Evictions can have anything to tell.
func (r *Record) Evicts() bool {
	if r == nil {
		return false
	}
	uneven := evictsUnevenly(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	return uneven || len(r.evicted.recent)+len(r.evicted.presumed) > 0
}

// Evictions speaks of these sequences.
func (r *Record) Evictions(at seqset.Set) Evictions {
	if r == nil {
		return Evictions{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	recent := at.Within(r.evicted.recent).Without(r.gaps.Lost).Without(r.gaps.Unseen) // spans may have merged
	return Evictions{Known: seqset.Union(recent, at.Within(r.evicted.settled)), Presumed: at.Within(r.evicted.presumed)}
}

// NoteLimits forgets the evictions of a replica that was away, if it has got other limits since the last call.
// It may have applied the former ones for too long.
func (r *Record) NoteLimits(away bool) {
	if r == nil {
		return
	}
	now := limitsOf(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	if away && now != r.evicted.limits {
		r.evicted = evictions{}
	}
	r.evicted.limits = now
}

// Presume takes what any replica has evicted. That one may be down next time, or may have forgotten.
func (r *Record) Presume(evicted seqset.Set) {
	if r == nil || len(evicted) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evicted.presumed = seqset.Union(r.evicted.presumed, evicted)
}

func (e *evictions) forget(s seqset.Set) {
	e.recent, e.settled, e.presumed = e.recent.Without(s), e.settled.Without(s), e.presumed.Without(s)
	e.routine.at = e.routine.at.Without(s)
}
