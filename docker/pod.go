package docker

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/unibus/unibus/sut/base/await"
	ports "github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// Ports of a node.
const (
	portClient  = 4222
	portRoutes  = 6222
	portHTTP    = 8080 // membershipd's own endpoints
	portMonitor = 8222 // nats-server's monitoring
)

const (
	exitPoll    = 20 * time.Millisecond // while a process exits
	signalBound = 10 * time.Second
	// createBound bounds the creation or start of one container.
	createBound = time.Minute
	// settleBound is how long agent and engine may disagree whether the daemon runs, after its
	// start or exit.
	settleBound = 5 * time.Second
	settlePoll  = 5 * time.Millisecond
)

// pod is one node: three containers, a volume and an address.
type pod struct {
	c       *dockerCluster
	id      cluster.NodeID
	images  podImages
	publish bool
	volume  string
	// The volume may exist, and belongs to this pod.
	hasVolume bool

	pauseID, daemonID, agentID string
	reserved                   []ports.Port // published ports of a node that can move
	placeholders               []string     // containers that hold its earlier addresses
	endpoints                  cluster.Endpoints
	ctl                        *control
	host.Faulty                // its Disk is nil unless the power can fail

	starting sync.Mutex // held by Start, Wipe, Edit, Reconfigure and Relocate
	config   launch.Node

	mu        sync.Mutex
	addr      string // on the cluster's network
	started   time.Time
	starts    int
	killed    bool         // the agent has killed the daemon since its last start
	oomKilled bool         // the kernel has killed it, out of memory
	replaced  []string     // containers of earlier builds, see Replace
	ending    cluster.Exit // what the last process was sent
	exits     []cluster.Exit
}

var (
	_ cluster.Node          = (*pod)(nil)
	_ cluster.Storage       = (*pod)(nil)
	_ cluster.Agented       = (*pod)(nil)
	_ cluster.PowerLoser    = (*pod)(nil)
	_ cluster.Editable      = (*pod)(nil)
	_ cluster.DiskFaulty    = (*pod)(nil)
	_ cluster.MemoryLimited = (*pod)(nil)
)

func (p *pod) name(role string) string { return p.volume + "-" + role }

// ID implements cluster.Node.
func (p *pod) ID() cluster.NodeID { return p.id }

// Endpoints implements cluster.Node.
func (p *pod) Endpoints() cluster.Endpoints { return p.endpoints }

// Agent implements cluster.Agented.
func (p *pod) Agent() cluster.Agent { return p.ctl }

// PeerAddr implements cluster.Agented.
func (p *pod) PeerAddr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.addr
}

// program is the name of the daemon's binary, by which the agent finds it.
func (p *pod) program() string { return filepath.Base(p.c.spec.BuildOf(p.id).Path) }

// process asks the agent, which shares the daemon's PID namespace.
func (p *pod) process(ctx context.Context) (agent.Process, error) {
	return agent.ReadProcess.Call(ctx, p.ctl, agent.None{})
}

func (p *pod) engineState(ctx context.Context) (*container.State, error) {
	r, err := p.c.b.cli.ContainerInspect(ctx, p.daemon(), client.ContainerInspectOptions{})
	if err != nil {
		return nil, fmt.Errorf("inspect daemon: %w", err)
	}
	if r.Container.State == nil {
		return nil, errors.New("inspect daemon: the engine gives no state")
	}
	return r.Container.State, nil
}

// State implements cluster.Node. Right after a start or an exit, agent and engine can disagree.
// State waits until they agree.
func (p *pod) State(ctx context.Context) (s cluster.State, err error) {
	limited, cancel := context.WithTimeout(ctx, settleBound)
	defer cancel()
	agreed := await.Until(limited, settlePoll, func() (agreed bool) {
		s, agreed, err = p.readState(ctx)
		return agreed || err != nil
	})
	if !agreed {
		err = ctx.Err()
	}
	return s, err
}

// readState asks the agent, and the engine if the daemon does not run.
func (p *pod) readState(ctx context.Context) (s cluster.State, settled bool, err error) {
	pr, err := p.process(ctx)
	if err != nil {
		return s, false, err
	}
	p.mu.Lock()
	s = cluster.State{Running: pr.Running, Paused: pr.Paused, PID: pr.PID, StartTime: pr.StartTime, Started: p.started,
		ExitCode: -1}
	starts, killed, oomKilled := p.starts, p.killed || p.oomKilled, p.oomKilled
	p.mu.Unlock()
	if pr.Running || starts == 0 {
		return s, true, nil
	}
	st, err := p.engineState(ctx)
	switch {
	case err != nil:
		return s, false, err
	case !st.Running:
		s.ExitCode, s.OOMKilled = st.ExitCode, st.OOMKilled || oomKilled
		return s, true, nil
	case killed: // the engine notices the exit some tens of milliseconds later
		s.ExitCode, s.OOMKilled = 128+int(syscall.SIGKILL), oomKilled
		return s, true, nil
	default:
		return s, false, nil
	}
}

// Start implements cluster.Node.
func (p *pod) Start(ctx context.Context) error {
	p.starting.Lock()
	defer p.starting.Unlock()
	pr, err := p.process(ctx)
	if err != nil {
		return err
	}
	if pr.Running {
		return cluster.ErrRunning
	}
	if err := p.waitStopped(ctx); err != nil { // the engine ignores a start if it believes that the daemon runs
		return err
	}
	if err := p.startContainer(ctx, p.daemon(), "daemon"); err != nil {
		return err
	}
	p.mu.Lock()
	p.started = time.Now()
	p.starts++
	p.killed, p.oomKilled, p.ending = false, false, cluster.Exit{}
	p.mu.Unlock()
	return nil
}

// waitStopped returns when the engine has noticed that the daemon has stopped. The caller holds
// p.starting.
func (p *pod) waitStopped(ctx context.Context) error {
	s, err := p.State(ctx)
	if err == nil && s.Running {
		return cluster.ErrRunning
	}
	if err != nil {
		return err
	}
	if err := p.WaitExit(ctx); err != nil {
		return err
	}
	return p.keepExit(ctx)
}

// Signal implements cluster.Node.
func (p *pod) Signal(ctx context.Context, sig syscall.Signal) error {
	pr, err := p.process(ctx)
	if err == nil && !pr.Running {
		return cluster.ErrNotRunning
	}
	p.mu.Lock()
	p.ending.Sent(sig, time.Now())
	p.mu.Unlock()
	if err == nil {
		return p.agentSignal(ctx, sig)
	}
	return p.engineSignal(ctx, sig) // without an agent the engine sends the signal, more slowly
}

// agentSignal returns when the agent has seen the effect.
func (p *pod) agentSignal(ctx context.Context, sig syscall.Signal) error {
	ctx, cancel := context.WithTimeout(ctx, signalBound)
	defer cancel()
	p.mu.Lock()
	start := p.starts
	p.mu.Unlock()
	if _, err := agent.Signal.Call(ctx, p.ctl, agent.SignalParams{Signal: int(sig)}); err != nil {
		return err
	}
	if sig == syscall.SIGKILL {
		p.mu.Lock()
		p.killed = p.starts == start // not if it was started again meanwhile
		p.mu.Unlock()
	}
	return nil
}

func (p *pod) engineSignal(ctx context.Context, sig syscall.Signal) error {
	st, err := p.engineState(ctx)
	if err != nil {
		return err
	}
	if !st.Running {
		return cluster.ErrNotRunning
	}
	if _, err := p.c.b.cli.ContainerKill(ctx, p.daemon(),
		client.ContainerKillOptions{Signal: strconv.Itoa(int(sig))}); err != nil {
		return fmt.Errorf("signal daemon: %w", err)
	}
	if sig == syscall.SIGKILL {
		return p.WaitExit(ctx)
	}
	return nil
}

// WaitExit implements cluster.Node.
func (p *pod) WaitExit(ctx context.Context) (err error) {
	exited := await.Until(ctx, exitPoll, func() bool {
		var st *container.State
		st, err = p.engineState(ctx)
		return err != nil || !st.Running
	})
	if !exited {
		return fmt.Errorf("wait for the exit of %s: %w", p.id, ctx.Err())
	}
	return err
}
