package faults

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// DefaultCPU is too little for a server under load to keep up, in processors.
	DefaultCPU = 0.05

	// maxFree is how much of an exhausted resource may be free: the daemon gives some back now and
	// then, and the agent takes it away a moment later.
	maxFree = 8
	// restartBound is how long the agent may take to limit a restarted daemon.
	restartBound = 3 * time.Second
	restartPoll  = 50 * time.Millisecond
)

// limitFault limits a resource of the victims' daemons. Restarted daemons are limited too.
type limitFault struct {
	target
	resource agent.Resource
	limit    uint64 // 0: what is in use
	needs    cluster.Capability
	lease    lease

	mu      sync.Mutex
	refused map[cluster.NodeID]uint64 // the kernel's count at the last probe
}

func limitConstructor(name string, r agent.Resource, limit uint64, needs cluster.Capability) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		return &limitFault{
			target: newTarget(name, victims), resource: r, limit: limit, needs: needs, refused: map[cluster.NodeID]uint64{},
		}
	}
}

// LimitCPU limits the victims' daemons to so many processors, for example 0.05.
func LimitCPU(processors float64) Constructor {
	name := "limit-cpu"
	if processors != DefaultCPU {
		name = fmt.Sprintf("limit-cpu(%v)", processors)
	}
	return limitConstructor(name, agent.CPU, uint64(processors*1000), cluster.CapResources)
}

type cpuParams struct {
	CPU float64 `json:"cpu" doc:"CPUs, 0.01 to 1; the fault only takes effect if the server needs more"`
}

func cpuParamSet() paramSet {
	return params(cpuParams{DefaultCPU}, func(name string, p cpuParams, _ Call) (Constructor, error) {
		return limitConstructor(name, agent.CPU, uint64(p.CPU*1000), cluster.CapResources), checkRange("cpu", p.CPU, 0.01, 1)
	})
}

// OutOfDescriptors lets the victims' daemons open no more files or connections.
func OutOfDescriptors() Constructor {
	return limitConstructor("out-of-descriptors", agent.Descriptors, 0, cluster.CapCounts)
}

// OutOfThreads lets the victims' daemons start no more threads. A Go program that needs one exits.
func OutOfThreads() Constructor {
	return limitConstructor("out-of-threads", agent.Threads, 0, cluster.CapThreads)
}

// Needs lists the capabilities that a backend must have.
func (f *limitFault) Needs() []cluster.Capability { return []cluster.Capability{f.needs} }

// Inject limits the victims and keeps their lease.
func (f *limitFault) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.peers(c)
	if err != nil {
		return err
	}
	f.lease.keep(ctx, victims)
	return forEach(victims, func(p peer) error {
		_, err := agent.SetLimit.Call(ctx, p.agent, agent.LimitParams{Resource: f.resource, Limit: f.limit})
		return nodeError(p.id, "limit "+string(f.resource)+" of", err)
	})
}

// Heal lifts the limit.
func (f *limitFault) Heal(ctx context.Context, c cluster.Cluster) error {
	f.lease.end()
	victims, err := f.peers(c)
	if err != nil {
		return err
	}
	return forEach(victims, func(p peer) error {
		_, err := agent.ClearLimit.Call(ctx, p.agent, agent.ResourceParams{Resource: f.resource})
		return nodeError(p.id, "lift limit of", err)
	})
}

// InForce reads the limit and the usage from the kernel.
func (f *limitFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, f.probe)
}

func (f *limitFault) read(ctx context.Context, n cluster.Node) (agent.LimitState, error) {
	p, err := newPeer(n)
	if err != nil {
		return agent.LimitState{}, err
	}
	s, err := agent.ReadLimit.Call(ctx, p.agent, agent.ResourceParams{Resource: f.resource})
	return s, nodeError(n.ID(), "read limit of", err)
}

// probe gives the agent time to limit a daemon that was started a moment ago.
func (f *limitFault) probe(ctx context.Context, n cluster.Node) (finding, error) {
	for until := time.Now().Add(restartBound); ; {
		s, err := f.read(ctx, n)
		if err != nil {
			return finding{}, err
		}
		judge := f.judgeExhausted
		if f.resource == agent.CPU {
			judge = f.judgeCPU
		}
		fd := judge(n.ID(), s)
		fd.since = agent.Duration(s.SinceMS)
		if fd.presence != partial || f.resource == agent.CPU || time.Now().After(until) || !await.Sleep(ctx, restartPoll) {
			return fd, nil
		}
	}
}

// judgeCPU wants a daemon that has hit its limit since the last probe: an idle one is not slowed
// down.
func (f *limitFault) judgeCPU(id cluster.NodeID, s agent.LimitState) finding {
	hits := f.newRefusals(id, s.Refused)
	fd := finding{figures: map[string]float64{"throttled_periods": float64(hits)}}
	switch {
	case !s.InForce:
		fd.detail = "no limit"
		return fd
	case s.Limit == f.limit && hits > 0:
		fd.presence = full
	default:
		fd.presence = partial
	}
	fd.figures["limit"] = float64(s.Limit) / 1000
	fd.detail = fmt.Sprintf("limited to %.2f CPUs, throttled in %s of 100 ms since the last probe",
		float64(s.Limit)/1000, english.Plural(int(hits), "period", ""))
	return fd
}

// newRefusals returns how much the count has grown since the last probe. A restarted daemon counts
// from 0.
func (f *limitFault) newRefusals(id cluster.NodeID, count uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.refused[id]
	f.refused[id] = count
	if count < before {
		return count
	}
	return count - before
}

// judgeExhausted wants a daemon with hardly anything free, or one that had come to that and has
// exited.
func (f *limitFault) judgeExhausted(_ cluster.NodeID, s agent.LimitState) finding {
	fd := finding{figures: map[string]float64{"used": float64(s.Used), "refused": float64(s.Refused)}}
	if s.Limit != agent.Unlimited {
		fd.figures["limit"], fd.figures["free"] = float64(s.Limit), float64(s.Free)
	}
	switch {
	case s.Ended && s.Used == 0:
		fd.presence, fd.detail = full, fmt.Sprintf("the daemon exited after it had run out of %s", f.resource)
		return fd
	case s.Ended:
		fd.presence, fd.detail = partial, "the daemon was restarted and is not limited yet"
		return fd
	case !s.InForce:
		fd.detail = fmt.Sprintf("%d %s in use, no limit set", s.Used, f.resource)
		return fd
	case s.Free <= maxFree:
		fd.presence = full
	default:
		fd.presence = partial
	}
	fd.detail = fmt.Sprintf("%d %s in use, limit %d, %d free, %d refused", s.Used, f.resource, s.Limit, s.Free, s.Refused)
	return fd
}

// ProbeOthers checks that no other node is limited.
func (f *limitFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return observeOthers(f.others(c, exclude), func(n cluster.Node) (finding, error) {
		s, err := f.read(ctx, n)
		fd := finding{detail: "no limit", figures: map[string]float64{"limited": oneIf(s.InForce)}}
		if s.InForce || s.Ended {
			fd.presence, fd.detail = full, fmt.Sprintf("%s limited to %d", f.resource, s.Limit)
		}
		return fd, err
	})
}
