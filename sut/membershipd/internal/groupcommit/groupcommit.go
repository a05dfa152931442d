// Package groupcommit lets a stream with one replica sync once for all publishes and acks that wait. With
// --sync always, nats-server syncs such a stream after each of them. ../../GROUP-COMMIT.md has the reasoning.
//
//	publishes ─┐   hold back all that      apply each to the     write, and     send what
//	acks ──────┴─> the stream sends    ──> store's cache     ──> sync once  ──> was held back
//
// No timer waits for more work: the next group is what has arrived during the sync.
package groupcommit

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Streams are those of one server.
type Streams struct {
	srv  *server.Server
	set  *workaround.Set
	fail func(error)

	mu         sync.Mutex
	start      func(*committer) // nil unless they run
	committers map[seam.Machine]*committer
}

// New takes a server that has not started, and its events before they are attached. fail gets the error of a write
// or a sync. That stream answers nothing from then on, so the node must stop.
func New(srv *server.Server, events *seam.Events, set *workaround.Set, fail func(error)) *Streams {
	s := &Streams{srv: srv, set: set, fail: fail, committers: map[seam.Machine]*committer{}}
	events.On(seam.StreamLeads, func(e seam.Event) {
		if m, ok := seam.MachineOf(srv, e.Account, e.Stream); ok {
			s.Tend(m)
		}
	})
	events.On(seam.ConsumerLeads, func(e seam.Event) {
		if c := s.named(e.Account, e.Stream); c != nil {
			c.adopt(e.Consumer)
		}
	})
	return s
}

// Start lets the streams of the running server commit in groups, until ctx ends. Its waits must come right before the
// server's handlers, so call it before any other use of seam.Intercept.
func (s *Streams) Start(ctx context.Context, tasks *sync.WaitGroup) error {
	if !s.set.On(workaround.GroupCommit) {
		return nil
	}
	if err := s.interceptAll(); err != nil {
		return err
	}
	s.setStart(func(c *committer) { tasks.Go(func() { s.run(ctx, c) }) })
	tasks.Go(func() {
		<-ctx.Done()
		s.setStart(nil)
	})
	return nil
}

func (s *Streams) setStart(start func(*committer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start = start
}

// Tend must be called for each stream now and then. It notices new streams, edits and new consumers.
func (s *Streams) Tend(m seam.Machine) {
	if !suits(m) {
		return
	}
	store := m.Store() // it may wait for the disk
	s.mu.Lock()
	c := s.committers[m]
	if c == nil && s.start != nil {
		c = newCommitter(m, store, s.set)
		s.committers[m] = c
		s.start(c)
	}
	s.mu.Unlock()
	if c != nil {
		c.tend()
	}
}

func (s *Streams) run(ctx context.Context, c *committer) {
	if err := c.run(ctx); err != nil {
		s.fail(err)
	}
	if c.stream.Closed() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.committers, c.stream)
	}
}

// Pause waits for the present group of a stream, and has it sync each write until resume is called.
func (s *Streams) Pause(m seam.Machine) (resume func()) {
	if c := s.find(m); c != nil {
		return c.pause()
	}
	return func() {}
}

func (s *Streams) find(m seam.Machine) *committer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committers[m]
}

func (s *Streams) named(account, stream string) *committer {
	m, _ := seam.MachineOf(s.srv, account, stream)
	return s.find(m)
}

// interceptAll keeps the calls of the API out of groups. Their answers do not pass a stream's outbox.
func (s *Streams) interceptAll() error {
	err := errors.Join(s.intercept(server.JSApiMsgGet, (*committer).read),
		s.intercept(server.JSApiStreamInfo, (*committer).describe))
	if s.srv.JetStreamIsClustered() { // removals wait for the stream's writes there, and the barrier of edits pauses
		return err
	}
	for _, api := range []string{server.JSApiMsgDelete, server.JSApiStreamPurge, server.JSApiStreamUpdate,
		server.JSApiConsumerCreate, server.JSApiConsumerCreateEx, server.JSApiDurableCreate} {
		err = errors.Join(err, s.intercept(api, func(c *committer, proceed func()) {
			defer c.pause()()
			proceed()
		}))
	}
	return err
}

func (s *Streams) intercept(api string, around func(c *committer, proceed func())) error {
	nameAt := strings.Index(api, "*")
	return seam.Intercept(s.srv, api, func(call *seam.Call) {
		stream, _, _ := strings.Cut(call.Subject[nameAt:], ".")
		if c := s.named(call.Account.Name, stream); c != nil {
			around(c, call.Proceed)
		} else {
			call.Proceed()
		}
	})
}
