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

// StopGrace is how long the server has to stop without a lame duck.
const StopGrace = 3 * time.Second

// duckGrace is how long a stop may stall after the lame duck. Closing a stream is slow on a slow disk.
const duckGrace = 10 * time.Second

// StopAndWait shuts the server down, however long that takes.
func (s *Server) StopAndWait() {
	s.NATS.Shutdown()
	s.NATS.WaitForShutdown()
}

// shutDown is StopAndWait for a node whose groups go on without it.
func (s *Server) shutDown() {
	s.Leadership.Stopping(leadership.Shutdown)
	s.StopAndWait()
}

// Stop shuts the server down. It does not wait longer than StopGrace, because a server that is starting can hang.
func (s *Server) Stop() {
	if _, inTime := await.AtMost(StopGrace, s.shutDown); !inTime {
		s.cfg.Log.Warn("the embedded server did not stop in time")
	}
}

// Resign hands this node's groups to the others, and waits a moment for their elections. A leader that shuts down
// would drop the publishes that still reach it.
func (s *Server) Resign(ctx context.Context) {
	const within, poll = 250 * time.Millisecond, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	await.AtMost(within, func() {
		groups := s.Leadership.Resign(leadership.StepOut)
		await.Until(ctx, poll, func() bool { return !slices.ContainsFunc(groups, server.RaftNode.Leaderless) })
	})
}

// LameDuck moves leaders and clients to the other nodes, then stops the server. It gives up if that
// stalls, and reports whether the server has stopped in order.
func (s *Server) LameDuck(duration time.Duration) (stopped bool) {
	if mutant.Planted == mutant.LameDuckDrops {
		if bus, err := s.NATS.LookupAccount(streams.AccountBus); err == nil {
			_ = bus.AddMapping(">", "unibus.draining.>")
		}
	}
	var inTime bool
	duckEnds := time.Now().Add(duration)
	ended := s.cfg.Guard.Await(func() {
		left := s.partsLeft()
		done, _ := await.AtMost(duration, func() {
			if duration > 0 {
				s.Leadership.Stopping(leadership.LameDuck)
				s.NATS.LameDuckShutdown()
			}
			s.shutDown()
		})
		inTime = stall.Await(done, duckGrace, left)
	})
	switch {
	case !ended:
		s.cfg.Log.Warn("the lame duck ends early: the embedded server waits for a damaged block")
		_, _ = await.AtMost(StopGrace, s.Clients().CloseAll)
	case !inTime:
		s.cfg.Log.Warn("the lame duck took too long")
		_, _ = await.AtMost(StopGrace, s.Clients().CloseAll)
		s.Stop()
	default:
		s.noteCleanStop(max(time.Since(duckEnds), 0))
		return true
	}
	return false
}

// partsLeft must precede the stop. A stream that hangs on its disk blocks the count, but must not delay the handover.
func (s *Server) partsLeft() func() int {
	const listWithin = 100 * time.Millisecond
	parts := sync.OnceValue(func() seam.Parts { return seam.PartsOf(s.NATS, streams.AccountBus) })
	await.AtMost(listWithin, func() { parts() })
	return func() int { return parts().Left() }
}

// noteCleanStop does not wait for a disk that hangs. It syncs each stream, which may take as long as closing them did.
func (s *Server) noteCleanStop(closing time.Duration) {
	await.AtMost(StopGrace+closing, func() {
		if err := s.cfg.Guard.NoteCleanStop(); err != nil {
			s.cfg.Log.Warn("cannot note the clean stop: the next start reads the whole store", "error", err)
		}
	})
}
