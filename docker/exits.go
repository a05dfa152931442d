package docker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

var _ cluster.Watched = (*pod)(nil)

// Exits implements cluster.Watched.
func (p *pod) Exits(ctx context.Context) ([]cluster.Exit, error) {
	p.starting.Lock()
	defer p.starting.Unlock()
	s, err := p.State(ctx)
	if err == nil && !s.Running {
		err = p.waitStopped(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("read the exits of %s: %w", p.id, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.exits), nil
}

// keepExit keeps how the last process ended, which the engine forgets at the next start. The caller
// holds p.starting, and the engine has noticed the exit.
func (p *pod) keepExit(ctx context.Context) error {
	p.mu.Lock()
	kept := len(p.exits) == p.starts
	p.mu.Unlock()
	if kept {
		return nil
	}
	st, err := p.engineState(ctx)
	if err != nil {
		return err
	}
	log, err := cluster.ReadLog(ctx, p)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	e := p.ending
	e.Code, e.LogEnd, e.At = st.ExitCode, int64(len(log)), time.Now()
	if at, ok := p.finished(st.StartedAt, st.FinishedAt); ok && at.Before(e.At) {
		e.At = at
	}
	p.exits = append(p.exits, e)
	return nil
}

// finished is the end of the last process by the clock of this host. That of the engine may differ.
func (p *pod) finished(startedAt, finishedAt string) (at time.Time, ok bool) {
	from, errFrom := time.Parse(time.RFC3339Nano, startedAt)
	to, errTo := time.Parse(time.RFC3339Nano, finishedAt)
	return p.started.Add(max(0, to.Sub(from))), errFrom == nil && errTo == nil
}
