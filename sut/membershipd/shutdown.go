package membershipd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// watchInterval is how often waitForEnd checks that JetStream and the disk still work.
const watchInterval = 250 * time.Millisecond

// waitForEnd blocks while the node runs. It returns nil when ctx ends or the node is removed from the cluster, and an
// error when the node cannot continue.
func (n *node) waitForEnd(ctx context.Context) error {
	ticks := tick.Every(ctx, watchInterval)
	for {
		select {
		case <-ctx.Done():
			n.log.Info("shut down", "lame_duck", n.cfg.LameDuck)
			return nil
		case <-n.running.Load().leave.Done():
			n.log.Info("shut down: this node was removed from the cluster")
			return nil
		case err := <-n.sup.Failed():
			return err
		case <-ticks:
			if !n.server.NATS.JetStreamEnabled() {
				return ErrJetStreamLost
			}
			if err := n.store.disk.Lost(); err != nil {
				return err
			}
		}
	}
}

// stop undoes the startup steps that have run. The cause is nil if the node was told to stop, and is included in err.
// The order is:
//
//	unready -> API -> tasks -> internal connections -> server -> held blocks -> health -> HTTP -> data directory
//
// storeFree reports that the server shut down cleanly and that no goroutine of this node can touch the store again.
//
//	unready -> API -> tasks -> own connections -> server -> held blocks -> health -> HTTP -> data directory
func (n *node) stop(cause error) (storeFree bool, err error) {
	if n.plane != nil {
		n.eval.announceStop()
		cause = errors.Join(cause, n.plane.stop())
	}
	clean := false
	if n.server != nil {
		clean = n.stopServer(cause)
	}
	for _, cleanup := range slices.Backward(n.cleanups) {
		cleanup()
	}
	return clean && n.sup.Clean() && !n.store.guard.Stuck(), cause
}

func (p *controlPlane) stop() (err error) {
	if p.stopAPI != nil {
		err = p.stopAPI() // from now on the other nodes answer the API
	}
	p.tasks.Stop()
	p.conns.Close()
	return err
}

// stopServer stops the embedded server, and reports whether it shut down cleanly. After a requested stop, or a restart
// for the scrub, it first moves leaders and clients to other nodes in a lame duck period.
func (n *node) stopServer(cause error) (clean bool) {
	if errors.Is(cause, ErrDiskFull) {
		return n.stepOut()
	}
	if errors.Is(cause, clock.ErrWrong) {
		// Stop Raft before the shutdown can write snapshots. They would lack the messages that this node expired too
		// early.
		n.server.Leadership.StopRaft(leadership.WrongClock)
	}
	if n.plane != nil && (cause == nil || errors.Is(cause, errScrubRestart)) {
		clean = n.server.LameDuck(n.cfg.LameDuck)
	} else {
		n.server.Stop()
	}
	damaged := errors.Is(cause, repair.ErrDamaged)
	if cause != nil && !damaged {
		n.store.noteFailure()
	}
	if n.store.guard.Stuck() || damaged && !clean {
		// A server goroutine may still be running or blocked on a damaged block, so the data directory must stay
		// locked until the process exits.
		n.sup.Abandon("embedded server")
	}
	return clean
}

// stepOut stops the server of a node that is short of disk space, and reports whether it shut down cleanly. It gives
// up its leaderships but skips the lame duck period, during which the disk would continue to fill.
func (n *node) stepOut() (clean bool) {
	n.store.absence.MarkSteppedOut()
	n.server.Resign(n.life)
	clean = n.server.LameDuck(0)
	if !clean || n.store.guard.Stuck() {
		n.store.noteFailure()
		n.sup.Abandon("embedded server")
	}
	if !clean {
		return false
	}
	return n.sup.Poll() == nil
}
