package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const spaceInterval = time.Second

// Space measures how near the node is to its limits.
type Space struct {
	srv    *server.Server
	dir    string
	log    *slog.Logger
	latest atomic.Pointer[[]health.Limit]
}

// NewSpace returns the Space of a server with that data directory.
func NewSpace(srv *server.Server, dir string, log *slog.Logger) *Space {
	return &Space{srv: srv, dir: dir, log: log}
}

// Limits returns the last measurement. It lacks what could not be measured.
func (s *Space) Limits() []health.Limit {
	if l := s.latest.Load(); l != nil {
		return slices.Clone(*l)
	}
	return nil
}

// Run measures until ctx ends.
func (s *Space) Run(ctx context.Context) error {
	states := map[string]string{}
	for {
		limits, err := s.measure()
		if err != nil {
			return fmt.Errorf("measure the store: %w", err)
		}
		s.latest.Store(&limits)
		for _, l := range limits {
			if l.State != health.LimitOK && l.State != states[l.Name] {
				s.log.Warn("little space is left", "limit", l.Name, "state", l.State, "bytes", l.Bytes,
					"max_bytes", l.MaxBytes)
			}
			states[l.Name] = l.State
		}
		if !tick.Wait(ctx, spaceInterval) {
			return nil
		}
	}
}

func (s *Space) measure() (limits []health.Limit, err error) {
	add := func(name string, used, most int64) {
		if most > 0 {
			limits = append(limits, health.JudgeLimit(name, uint64(max(used, 0)), uint64(most)))
		}
	}
	js := seam.JetStreamOf(s.srv)
	config := s.srv.JetStreamConfig()
	if js == nil || config == nil {
		return nil, seam.CheckLayout()
	}
	if bus, err := s.srv.LookupAccount(streams.AccountBus); err == nil {
		usage := bus.JetStreamUsage()
		add(health.LimitStreams, int64(usage.Store), usage.Limits.MaxStore)
	}
	store, memory := js.Used()
	add(health.LimitStore, store, config.MaxStore)
	add(health.LimitMemory, memory, config.MaxMemory)
	if v := space.Measure(s.dir); v.Size > 0 {
		l := health.JudgeLimit(health.LimitDisk, uint64(v.Size-v.Free+v.Reserve()), uint64(v.Size))
		l.Bytes = uint64(v.Size - v.Free) // the reserve counts only for the state
		limits = append(limits, l)
	}
	return limits, nil
}
