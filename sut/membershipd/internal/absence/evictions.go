package absence

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file tracks evictions: removals that make room for a new message under max_msgs, max_bytes or
// max_msgs_per_subject.
//
// With some configurations, healthy replicas evict different messages. For example, a write finds replica A at
// max_msgs, while a TTL has just made room on replica B. A evicts its oldest message, and B keeps it. Package
// compare uses these records to avoid treating that as damage. A mistake is harmful in both directions. An eviction
// that is not reported can cause a needless resync. A loss that is reported as an eviction can go unrepaired, and if a
// majority reports it as Known, the other replicas remove the message too.
//
// Evictions are tracked only in memory. After a restart, a replica can only presume which messages it had evicted.
//
// A resync replaces a replica's contents with those of its peers. A replica is on probation from its return until
// it has been compared with them.

// Evictions is a replica's report of the messages that the stream's limits have evicted. Nodes of different releases
// exchange it, so only add fields.
type Evictions struct {
	// Known holds the sequences that the replica evicted for a new message, or that it saw all replicas lack. Spans
	// may have been merged, so Known is valid only for sequences that the replica lacks.
	Known seqset.Set `json:"known,omitempty"`
	// Presumed holds the sequences that the replica had removed before its start, or that another replica reported
	// as evicted.
	Presumed seqset.Set `json:"presumed,omitempty"`
	// Wanted holds the sequences that the replica is ready to get back in a resync. Releases before 0.7.0 leave it
	// empty.
	Wanted seqset.Set `json:"wanted,omitempty"`
}

// evictionState is the part of a Record that Evictions reports. It stays empty for streams whose replicas all evict
// the same messages.
type evictionState struct {
	sinceStart     seqset.Set // evicted by this replica since its start; reported as Known
	goneEverywhere seqset.Set // missing on all replicas (see MarkRemoved); reported as Known
	presumed       seqset.Set // reported as Presumed

	notedLimits limits           // as of the last call of Track, InitPresumedEvictions or NoteLimits
	routine     routineEvictions // the more recent part of sinceStart
}

// routineEvictions holds what a replica has evicted in normal operation: under one set of limits, and since its last
// probation.
type routineEvictions struct {
	seqs   seqset.Set
	limits limits
	lastAt time.Time
}

// limits holds the stream limits that evict messages.
type limits struct {
	Msgs       int64 `json:"msgs"`
	Bytes      int64 `json:"bytes"`
	PerSubject int64 `json:"per_subject"`
}

// limitsOf ignores max_msgs and max_bytes with "discard: new", where they reject writes instead of evicting.
func limitsOf(cfg server.StreamConfig) limits {
	l := limits{PerSubject: cfg.MaxMsgsPer}
	if cfg.Discard == server.DiscardOld {
		l.Msgs, l.Bytes = cfg.MaxMsgs, cfg.MaxBytes
	}
	return l
}

// ExpiresUnlogged reports whether a stream's messages can expire out of order and without a Raft log entry. That is
// the case with per-message TTLs, unless the stream has delete markers, which go through the log.
func ExpiresUnlogged(cfg server.StreamConfig) bool {
	return cfg.AllowMsgTTL && cfg.SubjectDeleteMarkerTTL == 0
}

// evictsUnevenly reports whether healthy replicas can evict different messages. That takes a limit, and removals
// that each replica performs at its own pace: unlogged expiry, or acks in a work queue or interest stream.
func evictsUnevenly(cfg server.StreamConfig) bool {
	l := limitsOf(cfg)
	// With one message per subject, the previous message goes on every replica, whether or not it had expired.
	hasLimit := l.Msgs > 0 || l.Bytes > 0 || l.PerSubject > 1
	return hasLimit && (ExpiresUnlogged(cfg) || cfg.Retention != server.LimitsPolicy)
}

// InitPresumedEvictions initializes the presumed evictions when a stream starts. Call it after AddGaps has recorded the
// gaps.
//
// A store's files do not distinguish evictions from other removals, so every removed message that a limit could have
// evicted is presumed evicted. Nothing is presumed if the limits have changed since the replica last agreed with its
// peers.
func (r *Record) InitPresumedEvictions(cfg server.StreamConfig) {
	var gone seqset.Set
	if evictsUnevenly(cfg) {
		gone = r.missingFromStore()
	}
	// max_msgs and max_bytes evict only the oldest messages.
	if cfg.MaxMsgsPer <= 1 {
		gone = gone.Intersect(seqset.Range(1, r.state().FirstSeq))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.agreedLimits != (limits{}) && r.agreedLimits != limitsOf(cfg) {
		gone = nil
	}
	// The gaps are messages that are missing without a known removal. Presuming them evicted would hide a loss.
	r.evicted = evictionState{presumed: gone.Without(r.gaps.Lost).Without(r.gaps.Unseen),
		notedLimits: limitsOf(cfg)}
}

// SaveAgreedLimits saves the limits under which a comparison has found the replica to agree with its peers.
// InitPresumedEvictions uses them after a restart.
func (r *Record) SaveAgreedLimits() error {
	if r == nil || !evictsUnevenly(r.config()) {
		return nil
	}
	r.saveMu.Lock()
	defer r.saveMu.Unlock()
	r.mu.Lock()
	r.agreedLimits = r.evicted.notedLimits
	alreadySaved := r.agreedLimits == r.saved.Agreed
	r.mu.Unlock()
	if alreadySaved {
		return nil
	}
	return r.save()
}

// noteEviction records a removal if it is an eviction. seq is 0 for several messages. It ignores evictions while
// expiry is suspended, because the replica may then be full of overdue messages, or may have missed a configuration
// update.
func (r *Record) noteEviction(seq uint64) {
	if !r.isApplying() { // only a publish evicts; this removal came from elsewhere, such as the expiry timer
		return
	}
	cfg := r.config()
	if !evictsUnevenly(cfg) || r.expiry.Held() { // Held: expiry is suspended
		return
	}
	state := r.state()
	r.mu.Lock()
	defer r.mu.Unlock()
	// The store reports evictions before the new message that caused them. So this is an eviction only if the store
	// has a message that it has not reported yet.
	if state.LastSeq <= r.lastStoredSeq {
		return
	}
	gone := seqset.Range(seq, seq)
	if seq == 0 { // whole blocks were dropped from the front
		gone = seqset.Range(1, max(state.FirstSeq, 1)-1)
	}
	e := &r.evicted
	if e.routine.limits != limitsOf(cfg) {
		e.routine = routineEvictions{limits: limitsOf(cfg)}
	}
	e.routine.lastAt = time.Now()
	insertBounded(&e.routine.seqs, gone)
	insertBounded(&e.sinceStart, gone)
}

// RoutineEvictions returns the part of seqs that the current limits have evicted in normal operation, and the time
// of the latest such eviction.
func (r *Record) RoutineEvictions(seqs seqset.Set) (_ seqset.Set, last time.Time) {
	if r == nil {
		return nil, last
	}
	current := limitsOf(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.evicted.routine.limits != current {
		return nil, last
	}
	return seqs.Intersect(r.evicted.routine.seqs), r.evicted.routine.lastAt
}

// ResetRoutineEvictions makes the evictions so far count as not routine. Call it for a replica on probation, which may
// have been full only because it had missed an update.
func (r *Record) ResetRoutineEvictions() {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evicted.routine = routineEvictions{}
}

// MayHaveEvictions reports whether Evictions may have anything to report.
func (r *Record) MayHaveEvictions() bool {
	if r == nil {
		return false
	}
	uneven := evictsUnevenly(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	return uneven || len(r.evicted.sinceStart)+len(r.evicted.presumed) > 0
}

// Evictions reports which of seqs were evicted. It leaves Wanted to the caller.
func (r *Record) Evictions(seqs seqset.Set) Evictions {
	if r == nil {
		return Evictions{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// Merged spans may cover sequences that are missing for other reasons.
	witnessed := seqs.Intersect(r.evicted.sinceStart).Without(r.gaps.Lost).Without(r.gaps.Unseen)
	return Evictions{Known: seqset.Union(witnessed, seqs.Intersect(r.evicted.goneEverywhere)),
		Presumed: seqs.Intersect(r.evicted.presumed)}
}

// NoteLimits records the stream's current limits. If they have changed since the last call and the replica is on
// probation, it forgets all evictions, because the replica may have applied the old limits for too long.
func (r *Record) NoteLimits(onProbation bool) {
	if r == nil {
		return
	}
	current := limitsOf(r.config())
	r.mu.Lock()
	defer r.mu.Unlock()
	if onProbation && current != r.evicted.notedLimits {
		r.evicted = evictionState{}
	}
	r.evicted.notedLimits = current
}

// PresumeEvicted records sequences that some replica has reported as evicted. That replica may be down at the next
// comparison, or may have restarted and forgotten.
func (r *Record) PresumeEvicted(evicted seqset.Set) {
	if r == nil || len(evicted) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.evicted.presumed = seqset.Union(r.evicted.presumed, evicted)
}

// forget removes the sequences s from every set of evictions.
func (e *evictionState) forget(s seqset.Set) {
	e.sinceStart = e.sinceStart.Without(s)
	e.goneEverywhere = e.goneEverywhere.Without(s)
	e.presumed = e.presumed.Without(s)
	e.routine.seqs = e.routine.seqs.Without(s)
}
