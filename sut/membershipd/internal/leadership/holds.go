package leadership

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A hold has the reasons for one target.
type hold struct {
	target

	// mu comes before the server's locks. No call takes that of two holds, so a stream that hangs delays no other.
	mu      sync.Mutex
	reasons map[Reason]bool
	ours    bool // the daemon has set the member's flag; the server ends what it has begun itself
	pauses  seam.Pauses
	gone    bool // from Owner.holds
}

// Hold withholds from a replica what the reason's row lists. Without a Node, only a stream's reads are concerned.
// Repeat the call while deliveries are withheld: their pause lasts a minute. One Release ends all repetitions.
//
// It fails only for a leader that is to stop applying.
func (o *Owner) Hold(m seam.Member, why Reason) (err error) {
	o.each(m, reasons[why].withholds, func(h *hold) {
		if failed := h.impose(m, why); failed != nil {
			err = failed
			return
		}
		h.reasons[why] = true
	})
	return err
}

// Holds reports whether a replica is held for this reason.
func (o *Owner) Holds(m seam.Member, why Reason) (held bool) {
	o.each(m, reasons[why].withholds, func(h *hold) { held = held || h.reasons[why] })
	return held
}

// Extend pauses a consumer that is about to lead, if its stream's deliveries are withheld.
//
// Taking the lead undoes one part of the pause (see seam.Pauses), and the server has no hook after that step. So
// Extend renews the pause several times within the next second.
func (o *Owner) Extend(stream seam.Member, consumer string) {
	if !o.pause(stream, consumer) {
		return
	}
	go func() {
		for delay := 100 * time.Microsecond; delay < time.Second; delay *= 2 {
			<-time.After(delay)
			if !o.pause(stream, consumer) {
				return
			}
		}
	}()
}

// pause pauses the consumer if its stream's deliveries are withheld, and reports whether the consumer is paused.
func (o *Owner) pause(stream seam.Member, consumer string) (paused bool) {
	o.each(stream, []effect{deliveries}, func(h *hold) {
		paused = len(h.reasons) > 0 && h.pauses.Begin(stream, consumer)
	})
	return paused
}

// Release takes a reason back, if the replica has it.
func (o *Owner) Release(m seam.Member, why Reason) {
	o.each(m, reasons[why].withholds, func(h *hold) {
		last := h.reasons[why] && len(h.reasons) == 1
		delete(h.reasons, why)
		if last && !h.closed() {
			o.lift(h, m)
		}
	})
}

// LeaveToServer is Release for a stream that is about to apply its snapshot. Its log stays paused. The server resumes
// it after the catch-up, whatever other reasons there are.
func (o *Owner) LeaveToServer(m seam.Member, why Reason) {
	o.each(m, []effect{applying}, func(h *hold) {
		delete(h.reasons, why)
		h.ours = false
	})
}

// Replay is Release for a paused replica that must first apply its snapshot. If it cannot, it stays held.
func (o *Owner) Replay(m seam.Member, why Reason) error {
	if !m.Node.DrainAndReplaySnapshot() {
		return errors.New("the replica cannot read its snapshot; restart this node")
	}
	if m.IsStream() {
		o.LeaveToServer(m, why)
		return nil
	}
	o.each(m, []effect{applying}, func(h *hold) { h.ours = true }) // the server resumes no consumer after a replay
	o.Release(m, why)
	return nil
}

// each calls change under the lock of each hold that these effects have on a replica.
func (o *Owner) each(m seam.Member, effects []effect, change func(*hold)) {
	for _, e := range effects {
		if t, concerned := e.on(m); concerned {
			h := o.lock(t)
			change(h)
			o.unlock(h)
		}
	}
}

func (o *Owner) lock(t target) *hold {
	for {
		h := o.holdOf(t)
		h.mu.Lock()
		if !h.gone {
			return h
		}
		h.mu.Unlock()
	}
}

// unlock forgets a hold that has no reason.
func (o *Owner) unlock(h *hold) {
	defer h.mu.Unlock()
	if len(h.reasons) == 0 {
		h.gone = true
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.holds, h.target)
	}
}

func (o *Owner) holdOf(t target) *hold {
	o.mu.Lock()
	defer o.mu.Unlock()
	if n := len(o.holds); n >= o.sweepAt || n < o.sweepAt/4 { // whenever their number has doubled or halved
		maps.DeleteFunc(o.holds, func(t target, _ *hold) bool { return t.closed() })
		o.sweepAt = 2 * len(o.holds)
	}
	if o.holds[t] == nil {
		o.holds[t] = &hold{target: t, reasons: map[Reason]bool{}, pauses: seam.Pauses{}}
	}
	return o.holds[t]
}
