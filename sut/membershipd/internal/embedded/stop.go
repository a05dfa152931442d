package embedded

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// StopGrace is how long Stop waits for the server to shut down.
const StopGrace = 3 * time.Second

// shutdownStallTimeout is how long the shutdown may go without progress once the lame duck period is over. Closing a
// single stream can take seconds on a slow disk.
const shutdownStallTimeout = 10 * time.Second

// StopAndWait shuts the server down, and waits without a timeout.
func (s *Server) StopAndWait() {
	s.NATS.Shutdown()
	s.NATS.WaitForShutdown()
}

// shutDown is StopAndWait for a node whose Raft groups continue without it: it first announces the shutdown to
// Leadership.
func (s *Server) shutDown() {
	s.Leadership.RecordShutdown(leadership.Shutdown)
	s.StopAndWait()
}

// Stop shuts the server down. It does not wait longer than StopGrace, because a server that is starting can hang.
func (s *Server) Stop() {
	if _, inTime := await.AtMost(StopGrace, s.shutDown); !inTime {
		s.cfg.Log.Warn("the embedded server did not stop in time")
	}
}

// Resign gives up the leadership of this node's Raft groups, and waits briefly for new leaders to be elected. A leader
// that simply shut down would drop the publishes that still reach it.
func (s *Server) Resign(ctx context.Context) {
	const timeout, pollInterval = 250 * time.Millisecond, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	await.AtMost(timeout, func() {
		groups := s.Leadership.ResignAll(leadership.LowDiskSpace)
		await.Until(ctx, pollInterval, func() bool { return !slices.ContainsFunc(groups, server.RaftNode.Leaderless) })
	})
}

// LameDuck moves leaders and clients to the other nodes over the given duration, and then stops the server. It gives
// up if the shutdown stalls or needs a damaged block. It reports whether the server stopped cleanly.
func (s *Server) LameDuck(duration time.Duration) (stopped bool) {
	if mutant.Planted == mutant.LameDuckDrops {
		if bus, err := s.NATS.LookupAccount(streams.AccountBus); err == nil {
			_ = bus.AddMapping(">", "unibus.draining.>")
		}
	}
	var inTime bool
	lameDuckEnd := time.Now().Add(duration)
	completed := s.cfg.Guard.Await(func() {
		countOpen := s.openPartsCounter()
		done, _ := await.AtMost(duration, func() {
			if duration > 0 {
				s.Leadership.RecordShutdown(leadership.LameDuck)
				s.NATS.LameDuckShutdown()
			}
			s.shutDown()
		})
		inTime = stall.Await(done, shutdownStallTimeout, countOpen)
	})
	switch {
	case !completed:
		s.cfg.Log.Warn("ending lame duck mode early: the embedded server is blocked on a damaged block")
		_, _ = await.AtMost(StopGrace, s.Clients().CloseAll)
	case !inTime:
		s.cfg.Log.Warn("the lame duck took too long")
		_, _ = await.AtMost(StopGrace, s.Clients().CloseAll)
		s.Stop()
	default:
		s.noteCleanStop(max(time.Since(lameDuckEnd), 0))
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
	await.AtMost(StopGrace+closingTime, func() {
		if err := s.cfg.Guard.NoteCleanStop(); err != nil {
			s.cfg.Log.Warn("cannot record the clean stop: the next start will read the whole store", "error", err)
		}
	})
}
