package probation

import (
	"context"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// contact tells whether a running node may have missed an edit: it was cut off, or frozen.
type contact struct {
	mu     sync.Mutex
	looked time.Time
	heard  time.Time // the meta leader

	standIns standIns
}

// watchContact puts replicas on probation again, until ctx ends.
func (w *Watch) watchContact(ctx context.Context) {
	timers := map[seam.Machine]*seam.Expiry{}
	for n := 0; tick.Wait(ctx, idlePause); n++ {
		w.endStandIns()
		w.checkContact()
		if n%2 == 0 {
			timers = w.precedeTimers(ctx, timers)
		}
	}
}

// precedeTimers has each expiry by max_age check the contact first. After a freeze all timers fire at once.
func (w *Watch) precedeTimers(ctx context.Context,
	known map[seam.Machine]*seam.Expiry) map[seam.Machine]*seam.Expiry {
	timers := map[seam.Machine]*seam.Expiry{}
	for m, maxAge := range w.exposed {
		if maxAge == 0 {
			continue
		}
		timer := known[m]
		if timer == nil {
			timer = m.Expiry()
		}
		timers[m] = timer
		timer.Before(func() {
			if ctx.Err() == nil {
				w.checkContact()
			}
		})
	}
	return timers
}

func (w *Watch) checkContact() {
	w.contact.mu.Lock()
	defer w.contact.mu.Unlock()
	gap := time.Since(w.contact.looked)
	if gap < idlePause/2 {
		return
	}
	frozen := !w.contact.looked.IsZero() && gap > silence
	defer func() { w.contact.looked = time.Now() }()
	if !w.metaSilent() && !frozen {
		return
	}
	for m := range w.exposed {
		if w.returned.Load() { // else the stream waits for the settings, and its consumers may not run yet
			w.contact.standIns.add(m, frozen)
		}
		if frozen || !w.follows(m.Group()) {
			w.lostTouch(m)
		}
	}
}

// MissesEdit begins a probation of a replica that gets new limits at another point than its peers. Its consumers step
// down: they would pass over what only this replica evicts, and a work queue would then remove that everywhere.
func (w *Watch) MissesEdit(account string, m seam.Machine) {
	if !w.Workarounds.On(workaround.Probation) || account != streams.AccountBus || m.Group() == nil {
		return
	}
	r, _ := w.hold(account, m)
	for !r.restart() {
		<-r.serves
		r, _ = w.hold(account, m)
	}
	for _, consumer := range r.reads.Consumers() {
		if r.keepFromLeading(consumer) {
			w.Leadership.StepDown(consumer.Node, leadership.MissedEdit)
		}
	}
	r.mute()
}

// lostTouch may be called again during a probation, in which the replica can have got a max_age.
func (w *Watch) lostTouch(m seam.Machine) {
	r, began := w.hold(streams.AccountBus, m)
	// Only max_age removes messages while no entry comes. Other replicas may go on with stale reads.
	if m.Config().MaxAge > 0 {
		r.mute()
	}
	if began {
		for _, consumer := range r.reads.Consumers() {
			r.keepFromLeading(consumer)
		}
	}
}

// metaSilent is false during a quick election.
func (w *Watch) metaSilent() bool {
	meta := seam.MetaNode(w.Server)
	if meta == nil {
		return false
	}
	if s, known := w.raft.Status(meta); !known || meta.Leader() {
		w.contact.heard = time.Now()
	} else if s.Heard.After(w.contact.heard) {
		w.contact.heard = s.Heard
	}
	return time.Since(w.contact.heard) > silence
}

// follows reports whether a stream is in touch with its own group.
func (w *Watch) follows(node server.RaftNode) bool {
	if node == nil {
		return true
	}
	s, known := w.raft.Status(node)
	if !known {
		return true
	}
	if node.Leader() && node.Quorum() {
		return true
	}
	return s.State == server.Follower && time.Since(s.Heard) < silence
}

// exposed yields the replicas that a missed edit can harm, each with its max_age. That includes those without
// limits, because the edit may set their first one.
func (w *Watch) exposed(yield func(seam.Machine, time.Duration) bool) {
	account, err := w.Server.LookupAccount(streams.AccountBus)
	if err != nil {
		return // the server is stopping
	}
	for _, m := range seam.Machines(account) {
		if cfg := m.Config(); cfg.Replicas > 1 && !yield(m, cfg.MaxAge) {
			return
		}
	}
}
