package faultd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster/agent"
)

// watchInterval is how often the agent looks for expired limits and for a restarted daemon.
const watchInterval = agent.Lease / 8

// limits holds the limits on the daemon's resources. The kernel has no lease for them: the agent
// lifts a limit that is not renewed, and all of them at the end of its stream. If the agent itself
// is killed or frozen, a limit stays until the daemon ends.
type limits struct {
	daemon    processes
	resources map[agent.Resource]resource

	mu   sync.Mutex
	held map[agent.Resource]*limit
}

// limit is one limit that the harness wants.
type limit struct {
	want    uint64        // 0: what is in use
	process agent.Process // the daemon that is limited; zero before the first
	before  uint64        // its limit before
	applied time.Time     // when it was limited
	expiry  time.Time
}

func newLimits(daemon processes, cgroups string) *limits {
	return &limits{daemon: daemon, held: map[agent.Resource]*limit{}, resources: map[agent.Resource]resource{
		agent.CPU:         cpuQuota{root: cgroups},
		agent.Descriptors: descriptorCount{daemon.proc},
		agent.Threads:     threadCount{root: cgroups},
	}}
}

func (l *limits) handlers() []handler {
	return []handler{handle(agent.SetLimit, faultOrder, l.set), handle(agent.ClearLimit, faultOrder, l.clear),
		handle(agent.ReadLimit, concurrent, l.read)}
}

func (l *limits) find(r agent.Resource) (resource, error) {
	if res, ok := l.resources[r]; ok {
		return res, nil
	}
	return nil, agent.BadRequest("cannot limit %q: want %s, %s or %s", r, agent.CPU, agent.Descriptors, agent.Threads)
}

func checkLimit(p agent.LimitParams) error {
	if p.Resource == agent.CPU && (p.Limit < minCPU || p.Limit > maxCPU) {
		return agent.BadRequest("cannot limit the daemon to %d thousandths of a processor: want %d to %d",
			p.Limit, minCPU, maxCPU)
	}
	return nil
}

func (l *limits) set(_ context.Context, p agent.LimitParams) (agent.LimitState, error) {
	res, err := l.find(p.Resource)
	if err != nil {
		return agent.LimitState{}, err
	}
	if err := checkLimit(p); err != nil {
		return agent.LimitState{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.held[p.Resource]
	if h == nil {
		h = &limit{}
		l.held[p.Resource] = h
	}
	h.want, h.expiry = p.Limit, time.Now().Add(agent.Lease)
	if err := l.apply(res, h); err != nil {
		return agent.LimitState{}, errors.Join(err, l.lift(p.Resource))
	}
	return l.state(p.Resource, res)
}

func (l *limits) clear(_ context.Context, p agent.ResourceParams) (agent.LimitState, error) {
	res, err := l.find(p.Resource)
	if err != nil {
		return agent.LimitState{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.lift(p.Resource); err != nil {
		return agent.LimitState{}, err
	}
	return l.state(p.Resource, res)
}

func (l *limits) read(_ context.Context, p agent.ResourceParams) (agent.LimitState, error) {
	res, err := l.find(p.Resource)
	if err != nil {
		return agent.LimitState{}, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.state(p.Resource, res)
}

// apply limits the running daemon, or lowers its limit to what is in use by now.
func (l *limits) apply(res resource, h *limit) error {
	p, err := l.daemon.running()
	if err != nil {
		return err
	}
	u, err := res.read(p.PID)
	if err != nil {
		return err
	}
	target := h.want
	if target == 0 {
		target = u.tight
	}
	if !sameProcess(p, h.process) {
		h.before, h.process, h.applied = u.limit, p, time.Now()
	} else if target == u.limit || h.want == 0 && target > u.limit {
		return nil
	}
	return res.limit(p.PID, target)
}

func sameProcess(a, b agent.Process) bool { return a.PID == b.PID && a.StartTime == b.StartTime }

// lift restores the former limit, unless the limited process has ended.
func (l *limits) lift(r agent.Resource) error {
	h := l.held[r]
	if h == nil {
		return nil
	}
	p, err := l.daemon.find()
	if err != nil {
		return err
	}
	if p.Running && sameProcess(p, h.process) {
		if err := l.resources[r].limit(p.PID, h.before); err != nil && !l.ended(err) {
			return err
		}
	}
	delete(l.held, r)
	return nil
}

// renew extends the leases. An expired limit is lifted, not renewed: a restarted daemon may have
// run without it.
func (l *limits) renew() error {
	return l.maintain(func(h *limit) { h.expiry = time.Now().Add(agent.Lease) })
}

// watch lifts expired limits and limits a restarted daemon, until ctx ends.
func (l *limits) watch(ctx context.Context, failed func(error)) {
	t := time.NewTicker(watchInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			if err := l.maintain(func(*limit) {}); err != nil {
				failed(err)
			}
		}
	}
}

// maintain applies each limit that has not expired again, and lifts the others.
func (l *limits) maintain(valid func(*limit)) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for r, h := range l.held {
		if expired(h.expiry) {
			errs = append(errs, l.lift(r))
			continue
		}
		valid(h)
		if err := l.apply(l.resources[r], h); err != nil && !l.ended(err) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// ended reports whether the daemon's end explains an error. Its limits end with it.
func (l *limits) ended(cause error) bool {
	p, err := l.daemon.find()
	return errors.Is(cause, errNotRunning) || err == nil && !p.Running
}

func (l *limits) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for r := range l.held {
		errs = append(errs, l.lift(r))
	}
	return errors.Join(errs...)
}

func (l *limits) state(r agent.Resource, res resource) (s agent.LimitState, err error) {
	p, err := l.daemon.find()
	if err != nil {
		return s, err
	}
	if h := l.held[r]; h != nil {
		s.InForce = p.Running && sameProcess(p, h.process)
		s.Ended = h.process.PID != 0 && !s.InForce
		s.SinceMS = agent.MS(time.Since(h.applied))
		s.Remaining = max(0, time.Until(h.expiry).Seconds())
	}
	if !p.Running {
		return s, nil
	}
	u, err := res.read(p.PID)
	if err != nil {
		if l.ended(err) {
			return s, nil
		}
		return s, fmt.Errorf("read limit of %s: %w", r, err)
	}
	s.Limit, s.Used, s.Free, s.Refused = u.limit, u.used, u.free, u.refused
	return s, nil
}
