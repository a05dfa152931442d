package probation

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// Attach must come before the hooks that give an opened stream its max_age.
func (w *Watch) Attach(events *seam.Events) {
	if !w.Workarounds.On(workaround.Probation) {
		events.On(seam.StreamStarts, func(e seam.Event) {
			if m, ok := seam.MachineOf(w.Server, e.Account, e.Stream); ok {
				w.Applies(m)
			}
		})
		return
	}
	events.On(seam.StreamOpened, func(e seam.Event) { w.starting(e) })
	events.On(seam.StreamStarts, func(e seam.Event) {
		if r := w.starting(e); r != nil {
			w.awaitSettings(r)
		}
	})
	events.On(seam.ConsumerStarts, w.consumerStarts)
	events.On(seam.ConsumerLeads, func(e seam.Event) {
		w.starting(e)
		if m, ok := seam.MachineOf(w.Server, e.Account, e.Stream); ok {
			w.Leadership.Extend(m.Member(), e.Consumer) // also if only a fence withholds deliveries
		}
	})
}

// starting returns nil unless an event's stream is on probation. That includes the replicas which a node creates
// while it returns: they were in memory, or on a disk that is gone.
func (w *Watch) starting(e seam.Event) *replica {
	m, ok := seam.MachineOf(w.Server, e.Account, e.Stream)
	if !ok || w.returned.Load() {
		return w.find(m)
	}
	// During a scale-down or a move, a stream that is configured with one replica still has a Raft group.
	if m.Config().Replicas < 2 && m.Group() == nil {
		return w.find(m)
	}
	r, _ := w.hold(e.Account, m)
	r.mute()
	return r
}

// awaitSettings holds up the goroutine that applies a stream's log, if outdated settings could remove messages.
func (w *Watch) awaitSettings(r *replica) {
	quit := r.machine.MonitorQuit()
	if node := r.machine.Group(); node != nil && editsMatter(r.asset.Account, r.machine.Config()) {
		select {
		case <-r.apply:
		case <-r.serves:
		case <-quit:
		case <-node.QuitC():
		}
	}
	w.Applies(r.machine)
}

// editsMatter reports whether a replica that has missed an edit can remove or rename what the others keep. The
// limits of the control plane never change.
func editsMatter(account string, c server.StreamConfig) bool {
	if account == streams.AccountControl {
		return false
	}
	hasLimits := c.MaxAge > 0 || c.MaxMsgs > 0 || c.MaxBytes > 0 || c.MaxMsgsPer > 0
	return hasLimits || c.Retention == server.InterestPolicy || c.SubjectTransform != nil
}

// holdGets delays the gets that a stream's leader answers. It drops one that has waited for longer than clients do.
func (w *Watch) holdGets(ctx context.Context) error {
	return seam.Intercept(w.Server, server.JSApiMsgGet, func(c *seam.Call) {
		m, _ := seam.MachineOf(w.Server, c.Account.Name, c.Stream())
		r := w.find(m)
		if r == nil || !r.muted.Load() || !leads(m) {
			c.Proceed()
			return
		}
		go func() {
			select {
			case <-r.serves:
				c.Proceed()
			case <-time.After(2 * answerLimit):
			case <-ctx.Done():
			}
		}()
	})
}

func leads(m seam.Machine) bool {
	node := m.Group()
	return node != nil && node.State() == server.Leader
}
