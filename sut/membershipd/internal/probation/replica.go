package probation

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Result is that of a comparison.
type Result int32

// The results.
const (
	Pending    Result = iota
	Unanswered        // too few replicas took part
	Differs           // another replica is better
	Agrees
)

// replica is a stream on probation.
type replica struct {
	machine seam.Machine
	asset   seam.Asset
	reads   seam.Member // without a Node: the stream itself may lead
	owner   *leadership.Owner
	expiry  *seam.Expiry
	muted   atomic.Bool   // it answers no read, and expires nothing
	apply   chan struct{} // closed when it may apply its log
	serves  chan struct{} // closed when its probation ends
	verdict atomic.Int32
	proven  sync.Once

	// Only Run uses these.
	applies, expires bool
	current, asked   time.Time   // since when it has caught up; when it asked for a comparison
	term             uint64      // see spread
	wait             stall.Clock // since current

	mu        sync.Mutex
	since     time.Time // what was found earlier does not count
	ending    bool      // its release has begun
	released  bool
	consumers []*heldConsumer
}

func (r *replica) result() Result { return Result(r.verdict.Load()) }

// hold begins a probation, or returns the one that runs.
func (w *Watch) hold(account string, m seam.Machine) (r *replica, began bool) {
	if r := w.find(m); r != nil {
		return r, false
	}
	r = &replica{machine: m, asset: seam.Asset{Account: account, Stream: m.Config().Name}, reads: m.Member(),
		expiry: m.Expiry(), since: time.Now(), apply: make(chan struct{}), serves: make(chan struct{}),
		owner: w.Leadership}
	w.mu.Lock()
	first := cmp.Or(w.held[m], r)
	w.held[m] = first
	w.mu.Unlock()
	if first == r {
		w.unproven.Add(1)
		w.Workarounds.Count(workaround.Probation)
	}
	w.wake.Send()
	return first, first == r
}

// restart takes back what has spoken for the replica so far. It returns false if the release has begun.
func (r *replica) restart() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = time.Now()
	if r.result() != Differs {
		r.verdict.Store(int32(Pending))
	}
	return !r.ending
}

// endIf reports whether the release begins now: over says so, and no restart has come meanwhile.
func (r *replica) endIf(over func(since time.Time) bool) bool {
	r.mu.Lock()
	since, ending := r.since, r.ending
	r.mu.Unlock()
	if ending || !over(since) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ending = r.since.Equal(since)
	return r.ending
}

// mute stops reads and expiry for the rest of the probation.
func (r *replica) mute() {
	r.whileHeld(func() {
		if r.ending {
			return
		}
		if !r.muted.Swap(true) {
			r.expiry.Hold()
			r.withhold(r.reads)
		}
	})
}

// whileHeld calls f unless the probation has ended.
func (r *replica) whileHeld(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.released {
		f()
	}
}

// withhold takes the stream's reads, or one of its consumers.
func (r *replica) withhold(m seam.Member) {
	_ = r.owner.Hold(m, leadership.Probation) // only the pause of a log can fail
}

// advance reports whether a probation is over.
func (w *Watch) advance(r *replica, since time.Time, v *view) bool {
	if !v.assigned {
		return false
	}
	node := r.machine.Group()
	if now, _ := seam.MachineOf(w.Server, r.asset.Account, r.asset.Stream); now != r.machine || node == nil {
		return now != r.machine || v.informed || time.Since(v.led) > settingsLimit // it is replicated no more
	}
	if r.muted.Load() {
		r.whileHeld(func() { r.withhold(r.reads) })
	}
	r.reviewConsumers()
	led := w.hears(node)
	log := w.js.Replica(r.asset)
	if !r.applies && (v.informed && r.foresees(log, v) || time.Since(v.led) > settingsLimit) {
		r.applies = true
		close(r.apply)
	}
	spread(log, &r.term)
	switch {
	case node.Leaderless() || log.Copying || !log.CaughtUp():
		r.current = time.Time{}
	case !led:
	case r.current.Before(since):
		r.current, r.wait, v.changed = time.Now(), stall.Clock{}, time.Now()
		fallthrough
	default:
		stalled := w.stalled(r)
		uninformed := min(time.Since(r.current), time.Since(v.led))
		if v.informed || uninformed > settingsLimit {
			return w.compared(r, node.Group(), stalled)
		}
	}
	return false
}

// stalled returns how long a replica that has caught up has seen no progress of the node's comparisons.
func (w *Watch) stalled(r *replica) time.Duration { return r.wait.Stalled(int(w.unproven.Load())) }

// foresees reports whether a replica knows the next write, if it needs to: a message with a TTL counts against a
// limit only if it was still alive then. A leader that has such a write is heard within two heartbeats. A node that
// has helped to elect the meta leader expects none.
func (r *replica) foresees(log seam.Replica, v *view) bool {
	if log.Goal > 0 && log.Commit >= log.Goal || !r.machine.Config().AllowMsgTTL {
		return true
	}
	return v.voted && log.Goal == 0 || time.Since(v.informedAt) > 2*seam.RaftHeartbeat
}

// compared takes a replica that has caught up. It reports whether that may serve.
func (w *Watch) compared(r *replica, group string, stalled time.Duration) bool {
	result := r.result()
	switch {
	case result == Agrees:
		return true
	case result == Differs:
		if !r.expires { // it may wait long for a person, and must not fill the disk
			r.expires = true
			r.machine.Store().Ready()
		}
		return false
	case result == Unanswered && stalled > answerLimit || stalled > compareLimit:
		w.Log.Info("a replica serves without a comparison: the others do not answer", "account", r.asset.Account,
			"stream", r.asset.Stream)
		return true
	case r.asked.Before(r.current) || time.Since(r.asked) > 2*minPause+min(time.Since(r.current), answerLimit)/4:
		r.asked = time.Now()
		if ask := w.compare.Load(); ask == nil || !(*ask)(group) {
			r.verdict.CompareAndSwap(int32(Pending), int32(Unanswered))
		}
	}
	return false
}

func (w *Watch) release(r *replica) {
	if r.muted.Load() {
		r.expiry.Resume()
	}
	r.whileHeld(func() {
		r.released = true
		for _, consumer := range r.consumers {
			r.owner.Release(consumer.Member, leadership.Probation)
			if w.Campaigns && consumer.Node.Leaderless() {
				_ = r.owner.Campaign(consumer.Node, leadership.ProbationOver) // or its timer expires
			}
		}
		r.owner.Release(r.reads, leadership.Probation)
	})
	w.mu.Lock()
	delete(w.held, r.machine)
	w.mu.Unlock()
	close(r.serves)
	w.Released()
}

// CompareWith sets how a replica asks for its comparison. ask returns false if there will be none.
func (w *Watch) CompareWith(ask func(group string) bool) {
	w.compare.Store(&ask)
}

// Compared takes the result of a comparison, and when that began.
func (w *Watch) Compared(m seam.Machine, began time.Time, result Result) {
	if r := w.find(m); r != nil {
		w.take(r, began, result)
	}
}

func (w *Watch) take(r *replica, began time.Time, result Result) {
	r.record(began, result)
	if result := r.result(); result == Agrees || result == Differs {
		r.proven.Do(func() { w.unproven.Add(-1) })
	}
	w.wake.Send()
}

func (r *replica) record(began time.Time, result Result) {
	r.whileHeld(func() {
		if !began.Before(r.since) {
			r.verdict.Store(int32(result))
		}
	})
}
