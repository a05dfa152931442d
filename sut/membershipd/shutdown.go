package membershipd

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// This file ends a node: it waits for a reason to stop, and then undoes the startup (startup.go). The cause determines
// how the server stops. In a lame duck period, it first hands its leaders and clients to other nodes. A node whose
// disk is almost full "steps out", and starts again when it has room.
//
// If a server goroutine may outlive the shutdown, the node marks the server as hung, which keeps the data directory
// locked until the process exits.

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
		case <-n.running.Load().leaver.Done():
			n.log.Info("shut down: this node was removed from the cluster")
			return nil
		case err := <-n.sup.Failed(): // a supervised task has failed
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
//  1. Report the node as unready, and stop the control plane: the daemon's API, tasks and internal connections.
//  2. Stop the embedded server.
//  3. Run n.cleanups, which close the guard of the message blocks, stop the health checks and the HTTP server, and
//     unlock the data directory.
//
// storeFree reports that the server shut down cleanly and that no goroutine of this node can touch the store again.
func (n *node) stop(cause error) (storeFree bool, err error) {
	if n.controlPlane != nil {
		n.evaluator.markStopping() // the node becomes unready
		// Only the meta leader records the deletions of consumers in the audit trail, which is about to stop.
		if isPlanned(cause) {
			n.server.HandOverMeta(n.cfg.LameDuck)
		}
		cause = errors.Join(cause, n.controlPlane.stop())
	}
	clean := false
	if n.server != nil {
		clean = n.stopServer(cause)
	}
	for _, cleanup := range slices.Backward(n.cleanups) {
		cleanup()
	}
	// The guard, which verifies message blocks, is Stuck if a server goroutine is blocked for good on a damaged block.
	return clean && n.sup.StoppedCleanly() && !n.store.guard.Stuck(), cause
}

func (p *controlPlane) stop() (err error) {
	if p.stopAPI != nil {
		err = p.stopAPI() // from now on the other nodes answer the API
	}
	p.tasks.StopWithTimeout()
	p.conns.Close()
	return err
}

// isPlanned reports whether a stop with this cause leaves time to hand work over to other nodes: the stop was
// requested, or the node restarts to repair damage that the background verification (the scrub) has found.
func isPlanned(cause error) bool { return cause == nil || errors.Is(cause, errScrubRestart) }

// stopServer stops the embedded server, and reports whether it shut down cleanly. In a planned stop, it first moves
// leaders and clients to other nodes in a lame duck period.
func (n *node) stopServer(cause error) (clean bool) {
	if errors.Is(cause, ErrDiskFull) {
		return n.stopForLowDisk()
	}
	if errors.Is(cause, clock.ErrWrong) {
		// Stop Raft before the shutdown can write snapshots. They would lack the messages that this node expired too
		// early.
		n.server.Leadership.StopRaft(leadership.WrongClock)
	}
	if n.controlPlane != nil && isPlanned(cause) { // without the control plane, the start was not completed
		clean = n.server.LameDuckShutdown(n.cfg.LameDuck)
	} else {
		n.server.StopWithTimeout()
	}
	damaged := errors.Is(cause, repair.ErrDamaged)
	if cause != nil && !damaged {
		n.store.noteFailure() // the next start rewrites the latest files, whose sync may have failed
	}
	if n.store.guard.Stuck() || (damaged && !clean) {
		// A server goroutine may still be running or blocked on a damaged block, so the data directory must stay
		// locked until the process exits.
		n.sup.MarkHung("embedded server")
	}
	return clean
}

// stopForLowDisk stops the server of a node that is short of disk space, and reports whether it shut down cleanly. It
// gives up its leaderships but skips the lame duck period, during which the disk would continue to fill.
func (n *node) stopForLowDisk() (clean bool) {
	n.store.absence.MarkSteppedOut() // delays the next start until the disk has room
	n.server.Resign(n.lifetimeCtx)
	clean = n.server.LameDuckShutdown(0)
	if !clean || n.store.guard.Stuck() {
		n.store.noteFailure()
		n.sup.MarkHung("embedded server")
	}
	if !clean {
		return false
	}
	return n.sup.PollFailure() == nil // no task failed during the shutdown
}
