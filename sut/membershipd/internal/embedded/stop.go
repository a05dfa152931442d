package embedded

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file has the ways to stop the embedded server. LameDuckShutdown is the orderly one, and StopWithTimeout is for
// failures. A server can hang on a failing disk, so most waits use await.AtMost, which runs a function in a goroutine
// and stops waiting for it after a timeout. The server also hangs for good when it tries to read a damaged message
// block. repair.Guard.Await runs a function, and returns false if that happens meanwhile.

// StopTimeout is how long StopWithTimeout waits for the server to shut down.
const StopTimeout = 3 * time.Second

// shutdownStallTimeout is how long the shutdown may go without progress once the lame duck period is over. Closing a
// single stream can take seconds on a slow disk.
const shutdownStallTimeout = 10 * time.Second

// StopAndWait shuts the server down, and waits without a timeout.
func (s *Server) StopAndWait() {
	s.NATS.Shutdown()
	s.NATS.WaitForShutdown()
}

// announceAndStop is StopAndWait for a node whose Raft groups continue without it: it first tells s.Leadership, which
// keeps track of this node's Raft step-downs and their reasons.
func (s *Server) announceAndStop() {
	s.Leadership.RecordShutdown(leadership.Shutdown)
	s.StopAndWait()
}

// StopWithTimeout shuts the server down. It does not wait longer than StopTimeout, because a server that is starting
// can hang.
func (s *Server) StopWithTimeout() {
	if _, inTime := await.AtMost(StopTimeout, s.announceAndStop); !inTime {
		s.cfg.Log.Warn("the embedded server did not stop in time")
	}
}

// Resign is for a node that is short of disk space. It gives up the leadership of all Raft groups for good, and waits
// briefly for new leaders to be elected. A leader that simply shut down would drop the publishes that still reach it.
func (s *Server) Resign(ctx context.Context) {
	const timeout, pollInterval = 250 * time.Millisecond, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	await.AtMost(timeout, func() {
		groups := s.Leadership.ResignAll(leadership.LowDiskSpace)
		await.Until(ctx, pollInterval, func() bool { return !slices.ContainsFunc(groups, server.RaftNode.Leaderless) })
	})
}

// HandOverMeta gives up the leadership of the meta group, ahead of a [Server.LameDuckShutdown] with the given duration.
func (s *Server) HandOverMeta(lameDuck time.Duration) {
	const timeout = 250 * time.Millisecond
	reason := leadership.Shutdown
	if lameDuck > 0 {
		reason = leadership.LameDuck
	}
	await.AtMost(timeout, func() {
		if meta := seam.MetaNode(s.NATS); meta != nil {
			s.Leadership.StepDown(meta, reason)
		}
	})
}

// LameDuckShutdown moves leaders and clients to the other nodes over the given duration, and then stops the server. It
// gives up if the shutdown stalls or needs a damaged block. It reports whether the server stopped cleanly.
func (s *Server) LameDuckShutdown(duration time.Duration) (stopped bool) {
	// A deliberate bug for testing the fault-injection harness. It is never compiled into a release.
	// The mapping diverts all messages, so publishes are lost during the lame duck period.
	if mutant.Planted == mutant.LameDuckDrops {
		if bus, err := s.NATS.LookupAccount(streams.AccountBus); err == nil {
			_ = bus.AddMapping(">", "unibus.draining.>")
		}
	}
	var inTime bool
	lameDuckEnd := time.Now().Add(duration)
	hitDamage := !s.cfg.RepairGuard.Await(func() {
		countOpen := s.openPartsCounter()
		// AtMost returns when the lame duck period is over, and done tells when the shutdown is. After that period,
		// the shutdown may go on for as long as the number of open parts keeps changing.
		done, _ := await.AtMost(duration, func() {
			if duration > 0 {
				s.Leadership.RecordShutdown(leadership.LameDuck)
				s.NATS.LameDuckShutdown()
			}
			s.announceAndStop()
		})
		inTime = stall.Await(done, shutdownStallTimeout, countOpen)
	})
	switch {
	case hitDamage:
		s.cfg.Log.Warn("ending lame duck mode early: the embedded server is blocked on a damaged block")
		_, _ = await.AtMost(StopTimeout, s.Clients().CloseAll)
	case !inTime:
		s.cfg.Log.Warn("the lame duck took too long")
		_, _ = await.AtMost(StopTimeout, s.Clients().CloseAll)
		s.StopWithTimeout()
	default:
		closingTime := max(time.Since(lameDuckEnd), 0)
		s.noteCleanStop(closingTime)
		return true
	}
	return false
}

// openPartsCounter returns a function that counts the Raft groups, streams and consumers that are still open, as a
// measure of the shutdown's progress. It must be called before the shutdown begins.
//
// Listing the parts blocks if a stream hangs on its disk. That must not delay the leadership handover, so after a
// short wait the listing continues in the background.
func (s *Server) openPartsCounter() func() int {
	const listTimeout = 100 * time.Millisecond
	parts := sync.OnceValue(func() seam.Parts { return seam.TrackShutdown(s.NATS, streams.AccountBus) })
	await.AtMost(listTimeout, func() { parts() })
	return func() int { return parts().Left() }
}

// noteCleanStop records the clean stop, so that the next start need not read the whole store. It has a timeout in case
// the disk hangs. Recording syncs every stream, which can take as long as closing them did, so closingTime is added to
// the timeout.
func (s *Server) noteCleanStop(closingTime time.Duration) {
	await.AtMost(StopTimeout+closingTime, func() {
		if err := s.cfg.RepairGuard.NoteCleanStop(); err != nil {
			s.cfg.Log.Warn("cannot record the clean stop: the next start will read the whole store", "error", err)
		}
	})
}
