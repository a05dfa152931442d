package leadership

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file tracks holds. A hold withholds one effect from a stream or consumer replica: leading, applying its Raft
// log, answering direct gets, or deliveries by its unreplicated consumers (effects.go). Several mechanisms may need the
// same hold, so each names its Reason, and the hold is lifted only when the last reason is released.
//
// For example, a consumer that may be outdated (Probation) and also differs from its peers (Fence) may campaign again
// only after both are released. Reasons are a set and not a count, so one Release undoes any number of Hold calls with
// the same reason.

// A hold is an effect on one target, with the reasons for it.
type hold struct {
	target

	// mu guards the fields below, and is acquired before any server lock. No call locks two holds at once, so a
	// stream that hangs delays no other.
	mu      sync.Mutex
	reasons map[Reason]bool
	removed bool // no longer in Owner.holds; see lockHold

	// ownsRaftFlag means that the daemon put the Raft node into observer mode (noLeading) or paused its log
	// (noApplying), and so must undo that. The server also does both itself, and a release must not undo those.
	ownsRaftFlag    bool
	pausedConsumers seam.PausedConsumers // for the effect noDeliveries
}

// Hold imposes the reason's effects on a replica; see reasonTable. If m has no Node, only the effects on a
// stream's reads apply. Hold does not make a leader step down.
//
// Repeat the call while deliveries are withheld, because a consumer's pause lasts only a minute. Hold fails only for
// a reason that pauses the log, if the replica is the leader.
func (o *Owner) Hold(m seam.Member, reason Reason) (err error) {
	o.forEachHold(m, reasonTable[reason].withholds, func(h *hold) {
		if imposeErr := h.impose(m, reason); imposeErr != nil {
			err = imposeErr
			return
		}
		h.reasons[reason] = true
	})
	return err
}

// Holds reports whether a replica is held for this reason.
func (o *Owner) Holds(m seam.Member, reason Reason) (held bool) {
	o.forEachHold(m, reasonTable[reason].withholds, func(h *hold) { held = held || h.reasons[reason] })
	return held
}

// PauseNewConsumer pauses a consumer that is about to lead, if its stream's deliveries are withheld.
//
// Taking the lead undoes one part of the pause (see seam.PausedConsumers), and the server has no hook after that step.
// So PauseNewConsumer renews the pause several times within the next second.
func (o *Owner) PauseNewConsumer(stream seam.Member, consumer string) {
	if !o.pauseConsumer(stream, consumer) {
		return
	}
	go func() {
		for delay := 100 * time.Microsecond; delay < time.Second; delay *= 2 {
			<-time.After(delay)
			if !o.pauseConsumer(stream, consumer) {
				return
			}
		}
	}()
}

// pauseConsumer pauses the consumer if its stream's deliveries are withheld, and reports whether it is paused.
func (o *Owner) pauseConsumer(stream seam.Member, consumer string) (paused bool) {
	o.forEachHold(stream, []effect{noDeliveries}, func(h *hold) {
		paused = len(h.reasons) > 0 && h.pausedConsumers.PauseOne(stream, consumer)
	})
	return paused
}

// Release removes a reason from a replica, and lifts the effects that have no other reason. It does nothing if the
// replica is not held for that reason.
func (o *Owner) Release(m seam.Member, reason Reason) {
	o.forEachHold(m, reasonTable[reason].withholds, func(h *hold) {
		wasLastReason := h.reasons[reason] && len(h.reasons) == 1
		delete(h.reasons, reason)
		if wasLastReason && !h.closed() {
			o.lift(h, m)
		}
	})
}

// ReleaseKeepPaused removes a reason from a stream that is about to apply its snapshot, but leaves its log paused. The
// server resumes the log after the catch-up, even if other reasons remain.
func (o *Owner) ReleaseKeepPaused(m seam.Member, reason Reason) {
	o.forEachHold(m, []effect{noApplying}, func(h *hold) {
		delete(h.reasons, reason)
		h.ownsRaftFlag = false
	})
}

// ReplaySnapshot makes a paused replica apply its snapshot again, and then releases it. If the snapshot cannot be read,
// the replica stays held.
func (o *Owner) ReplaySnapshot(m seam.Member, reason Reason) error {
	if !m.Node.DrainAndReplaySnapshot() {
		return errors.New("the replica cannot read its snapshot; restart this node")
	}
	if m.IsStream() {
		o.ReleaseKeepPaused(m, reason)
		return nil
	}
	// The server does not resume a consumer after a replay, so Release must.
	o.forEachHold(m, []effect{noApplying}, func(h *hold) { h.ownsRaftFlag = true })
	o.Release(m, reason)
	return nil
}

// forEachHold calls change for the replica's hold of each effect that applies to it, with that hold locked.
func (o *Owner) forEachHold(m seam.Member, effects []effect, change func(*hold)) {
	for _, e := range effects {
		if t, ok := e.targetOf(m); ok {
			h := o.lockHold(t)
			change(h)
			o.unlockHold(h)
		}
	}
}

// lockHold returns the target's hold, locked. It retries if the hold was removed while it waited for the lock.
func (o *Owner) lockHold(t target) *hold {
	for {
		h := o.holdOf(t)
		h.mu.Lock()
		if !h.removed {
			return h
		}
		h.mu.Unlock()
	}
}

// unlockHold unlocks a hold, and removes it if it has no reason.
func (o *Owner) unlockHold(h *hold) {
	defer h.mu.Unlock()
	if len(h.reasons) == 0 {
		h.removed = true
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.holds, h.target)
	}
}

// holdOf returns the target's hold, creating it if necessary.
func (o *Owner) holdOf(t target) *hold {
	o.mu.Lock()
	defer o.mu.Unlock()
	// A deleted replica may never be released. Drop such holds whenever the number of holds has doubled or halved,
	// which keeps the amortized cost constant.
	if n := len(o.holds); n >= o.sweepThreshold || n < o.sweepThreshold/4 {
		maps.DeleteFunc(o.holds, func(t target, _ *hold) bool { return t.closed() })
		o.sweepThreshold = 2 * len(o.holds)
	}
	if o.holds[t] == nil {
		o.holds[t] = &hold{target: t, reasons: map[Reason]bool{}, pausedConsumers: seam.PausedConsumers{}}
	}
	return o.holds[t]
}
