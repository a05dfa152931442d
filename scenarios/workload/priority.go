package workload

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// Priority is the policy of a consumer's priority group. The zero value serves all clients alike.
type Priority struct {
	// Pinned makes one client get all messages, until it has not asked for so long. The first one
	// that is pinned lets that happen after one message.
	Pinned time.Duration
	// MinPending makes all clients but the first get messages only while so many are pending. The first
	// one takes TakeRate messages a second, so that it needs help.
	MinPending int
	TakeRate   float64
}

const (
	priorityGroup = "main"
	pinHeader     = "Nats-Pin-Id"
)

func (p Priority) policy() jetstream.PriorityPolicy {
	switch {
	case p.Pinned > 0:
		return jetstream.PriorityPolicyPinned
	case p.MinPending > 0:
		return jetstream.PriorityPolicyOverflow
	}
	return jetstream.PriorityPolicyNone
}

func (p Priority) groups() []string {
	if p.policy() == jetstream.PriorityPolicyNone {
		return nil
	}
	return []string{priorityGroup}
}

// share is how one client pulls.
type share struct {
	batch      int
	minPending uint64
	options    []jetstream.FetchOpt
	pacer      *pace.Pacer // nil for a client that always pulls
	handover   *handover   // nil unless several clients compete for a pin
	first      bool        // this one was pinned first
}

// handover makes the server pin a second client, whatever the faults are: the client that gets the
// first message asks for no more until another one has got one.
type handover struct {
	begun atomic.Bool
	done  chan struct{}
	once  sync.Once
}

// share returns how the i-th client pulls. h is nil for the only client of a consumer.
func (p Priority) share(e *Env, i int, h *handover) *share {
	s := &share{batch: pullBatch}
	if p.policy() == jetstream.PriorityPolicyNone {
		return s
	}
	s.options = []jetstream.FetchOpt{jetstream.FetchPriorityGroup(priorityGroup)}
	switch {
	case p.Pinned > 0 && h != nil:
		s.batch, s.handover = 1, h
	case p.MinPending == 0:
	case i == 0:
		s.batch, s.pacer = 1, e.Pacer(p.TakeRate)
	default:
		s.minPending = uint64(p.MinPending)
		s.options = append(s.options, jetstream.FetchMinPending(int64(p.MinPending)))
	}
	return s
}

// served notes that the client has got a message.
func (s *share) served() {
	h := s.handover
	if h == nil || s.first {
		return
	}
	if s.batch, s.first = pullBatch, !h.begun.Swap(true); !s.first {
		h.once.Do(func() { close(h.done) })
	}
}

// wait returns when the client may pull again, or false when ctx has ended.
func (s *share) wait(ctx context.Context) bool {
	if s.first {
		select {
		case <-s.handover.done:
		case <-ctx.Done():
		}
	}
	if s.pacer == nil {
		return ctx.Err() == nil
	}
	s.pacer.CatchUp()
	return s.pacer.Wait(ctx)
}
