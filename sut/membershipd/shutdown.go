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

// watchInterval is the time between two checks of JetStream and the disk.
const watchInterval = 250 * time.Millisecond

// waitForEnd returns nil when ctx ends or the node was removed from the cluster, and an error when
// the node cannot continue.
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

// stop undoes the start, however far that came. cause is nil if the node was told to stop. storeFree means that the
// server has stopped in order, and that nothing of this node can touch the store again.
//
//	unready -> API -> tasks -> own connections -> server -> held blocks -> health -> HTTP -> data directory
func (n *node) stop(cause error) (storeFree bool, err error) {
	if n.plane != nil {
		n.eval.announceStop()
		cause = errors.Join(cause, n.plane.stop())
	}
	inOrder := false
	if n.server != nil {
		inOrder = n.stopServer(cause)
	}
	for _, cleanup := range slices.Backward(n.cleanups) {
		cleanup()
	}
	return inOrder && n.sup.Clean() && !n.store.guard.Stuck(), cause
}

func (p *controlPlane) stop() (err error) {
	if p.stopAPI != nil {
		err = p.stopAPI() // from now on the other nodes answer the API
	}
	p.tasks.Stop()
	p.conns.Close()
	return err
}

// stopServer moves leaders and clients away if the server is well. It reports whether the server stopped in order.
func (n *node) stopServer(cause error) (inOrder bool) {
	if errors.Is(cause, ErrDiskFull) {
		return n.stepOut()
	}
	if errors.Is(cause, clock.ErrWrong) {
		// Snapshots would lack the messages that this node has deleted too early.
		n.server.Leadership.StopRaft(leadership.WrongClock)
	}
	if n.plane != nil && (cause == nil || errors.Is(cause, errTurn)) {
		inOrder = n.server.LameDuck(n.cfg.LameDuck)
	} else {
		n.server.Stop()
	}
	damaged := errors.Is(cause, repair.ErrDamaged)
	if cause != nil && !damaged {
		n.store.noteFailure()
	}
	if n.store.guard.Stuck() || damaged && !inOrder {
		n.sup.Abandon("embedded server")
	}
	return inOrder
}

// stepOut stops the server at once: the disk would go on filling during a lame duck.
func (n *node) stepOut() (inOrder bool) {
	n.store.absence.Begin()
	n.server.Resign(n.life)
	inOrder = n.server.LameDuck(0)
	if !inOrder || n.store.guard.Stuck() {
		n.store.noteFailure()
		n.sup.Abandon("embedded server")
	}
	if !inOrder {
		return false
	}
	return n.sup.Poll() == nil
}
