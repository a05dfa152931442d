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

// Group commit lets several writes of a stream, a group, share one fsync, and holds their replies back until that fsync
// is done. A committer (committer.go) is the goroutine that does this for one stream, in place of the server. This file
// starts a committer for each stream that qualifies, and keeps JetStream API calls out of its groups.

// A Manager manages group commit for all streams of one server.
type Manager struct {
	srv         *server.Server
	workarounds *workaround.Set
	fail        func(error)

	mu         sync.Mutex
	start      func(*committer)            // starts a committer's goroutine; nil before Start and after shutdown
	committers map[seam.Machine]*committer // by this server's replica of the stream
}

// New must be called before the server starts and before events is attached to it. fail is called with the
// error of a failed write or sync. The affected stream answers nothing from then on, so fail must stop the
// node.
func New(srv *server.Server, events *seam.Events, workarounds *workaround.Set, fail func(error)) *Manager {
	s := &Manager{srv: srv, workarounds: workarounds, fail: fail, committers: map[seam.Machine]*committer{}}
	events.On(seam.StreamLeads, func(e seam.Event) {
		if m, ok := seam.FindStream(srv, e.Account, e.Stream); ok {
			s.RefreshStream(m)
		}
	})
	events.On(seam.ConsumerLeads, func(e seam.Event) {
		if c := s.findByName(e.Account, e.Stream); c != nil {
			c.adoptConsumer(e.Consumer)
		}
	})
	return s
}

// Start enables group commit on the running server until ctx is done. Its API interceptors must run immediately
// before the server's handlers, so Start must be called before any other use of [seam.Intercept].
func (s *Manager) Start(ctx context.Context, tasks *sync.WaitGroup) error {
	if !s.workarounds.On(workaround.GroupCommit) {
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

func (s *Manager) setStart(start func(*committer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start = start
}

// RefreshStream must be called periodically for each stream. It picks up new streams, configuration updates and new
// consumers.
func (s *Manager) RefreshStream(m seam.Machine) {
	if !canGroupCommit(m) {
		return
	}
	store := m.Store() // may wait for the disk, so call it before taking s.mu
	s.mu.Lock()
	c := s.committers[m]
	if c == nil && s.start != nil {
		c = newCommitter(m, store, s.workarounds)
		s.committers[m] = c
		s.start(c)
	}
	s.mu.Unlock()
	if c != nil {
		c.refresh()
	}
}

func (s *Manager) run(ctx context.Context, c *committer) {
	if err := c.run(ctx); err != nil {
		s.fail(err)
	}
	if c.stream.Closed() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.committers, c.stream)
	}
}

// Pause waits for a stream's current group to commit, and makes the stream sync every write until resume is
// called.
func (s *Manager) Pause(m seam.Machine) (resume func()) {
	if c := s.find(m); c != nil {
		return c.pause()
	}
	return func() {}
}

func (s *Manager) find(m seam.Machine) *committer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.committers[m]
}

func (s *Manager) findByName(account, stream string) *committer {
	m, _ := seam.FindStream(s.srv, account, stream) // an unknown stream yields the zero Machine, which has no committer
	return s.find(m)
}

// interceptAll keeps JetStream API calls from overlapping with a group. A committer holds back only what the stream
// itself sends, so an API reply could reveal a write before its sync. A stream info request must also wait for the sync
// of an atomic batch, which the server does by itself only for a message get.
func (s *Manager) interceptAll() error {
	err := errors.Join(s.intercept(server.JSApiMsgGet, (*committer).betweenGroups),
		s.intercept(server.JSApiStreamInfo, (*committer).betweenGroupsAndBatches))
	// In a cluster, deletions and purges already wait for the stream's write lock, and configuration updates
	// call Pause.
	if s.srv.JetStreamIsClustered() {
		return err
	}
	for _, api := range []string{server.JSApiMsgDelete, server.JSApiStreamPurge, server.JSApiStreamUpdate,
		server.JSApiConsumerCreate, server.JSApiConsumerCreateEx, server.JSApiDurableCreate} {
		err = errors.Join(err, s.intercept(api, func(c *committer, proceed func()) {
			resume := c.pause()
			defer resume()
			proceed()
		}))
	}
	return err
}

// intercept wraps an API's handler in around, for streams that have a committer. The first wildcard of the
// subject api must be the stream's name.
func (s *Manager) intercept(api string, around func(c *committer, proceed func())) error {
	nameAt := strings.Index(api, "*")
	return seam.Intercept(s.srv, api, func(call *seam.Call) {
		stream, _, _ := strings.Cut(call.Subject[nameAt:], ".")
		if c := s.findByName(call.Account.Name, stream); c != nil {
			around(c, call.Proceed)
		} else {
			call.Proceed()
		}
	})
}
