package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/cluster"
)

const (
	// exitBound is how long a daemon may take to exit on a loaded machine: it leaves lame duck mode,
	// hands over its leaders and flushes its files.
	exitBound = 45 * time.Second
	// exitKilled is the exit code of a process that SIGKILL ended.
	exitKilled = 128 + int(syscall.SIGKILL)
	// exitUnknown is the exit code until the backend has noticed the exit.
	exitUnknown = -1
)

// nodeState is what a [stateFault] compares: always the process, the rest only where it matters.
type nodeState struct {
	cluster.State
	power *cluster.PowerState
	data  *cluster.Usage
}

// stateFault is a fault that shows in the state of its victims. Its probe compares the state with
// the one before Inject, so an Inject that did nothing is never taken for a fault.
type stateFault struct {
	target
	stateKind
	needs []cluster.Capability

	mu       sync.Mutex
	injected bool                         // Inject was called
	before   map[cluster.NodeID]nodeState // of all nodes at Inject; nil if Inject refused
	hit      map[cluster.NodeID]bool      // victims that may have been hit
	healed   bool
}

// stateKind is the difference between such faults.
type stateKind struct {
	read     func(ctx context.Context, n cluster.Node) (nodeState, error)
	ready    func(now nodeState) error // refuses a node that the fault cannot hit
	inject   injectFunc
	heal     func(ctx context.Context, n cluster.Node, before, now cluster.State) error
	probe    func(before, now nodeState, healed bool) presence
	affected func(before, now nodeState) bool // shows the fault on a node that is no victim
}

// injectFunc hits one node. It calls hitting just before it does so: a call that fails may still
// have had its effect.
type injectFunc func(ctx context.Context, n cluster.Node, hitting func()) error

func newStateFault(name string, victims []cluster.NodeID, kind stateKind, needs ...cluster.Capability) *stateFault {
	return &stateFault{target: newTarget(name, victims), stateKind: kind, needs: needs}
}

// Needs lists the capabilities that a backend must have.
func (f *stateFault) Needs() []cluster.Capability { return f.needs }

// Inject hits all victims at the same time.
func (f *stateFault) Inject(ctx context.Context, c cluster.Cluster) error {
	if err := f.remember(ctx, c); err != nil {
		return err
	}
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	return forEach(victims, func(n cluster.Node) error {
		return nodeError(n.ID(), f.fault, f.inject(ctx, n, func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.hit[n.ID()] = true
		}))
	})
}

// remember notes the state of all nodes, and refuses victims that the fault cannot hit.
func (f *stateFault) remember(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	before, err := collect(c.Nodes(), func(n cluster.Node) (nodeState, error) { return f.read(ctx, n) })
	f.reset(before)
	for _, v := range victims {
		s, ok := before[v.ID()]
		if !ok {
			return fmt.Errorf("%s: %w", f.Name(), err)
		}
		if err := f.ready(s); err != nil {
			f.reset(nil)
			return nodeError(v.ID(), f.fault, err)
		}
	}
	return nil
}

func (f *stateFault) reset(before map[cluster.NodeID]nodeState) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.injected, f.before, f.hit, f.healed = true, before, map[cluster.NodeID]bool{}, false
}

// Heal undoes what Inject did to the victims that it may have hit.
func (f *stateFault) Heal(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	f.mu.Lock()
	before, hit := f.before, maps.Clone(f.hit)
	f.mu.Unlock()
	err = forEach(victims, func(n cluster.Node) error {
		if !hit[n.ID()] {
			return nil
		}
		now, err := n.State(ctx)
		if err != nil {
			return nodeError(n.ID(), "read state of", err)
		}
		return nodeError(n.ID(), "heal", f.heal(ctx, n, before[n.ID()].State, now))
	})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.healed = err == nil
	return err
}

// InForce reads the victims' state. Before Inject it fails if the fault could not hit a victim,
// such as one that does not run.
func (f *stateFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, func(ctx context.Context, n cluster.Node) (finding, error) {
		now, err := f.read(ctx, n)
		if err != nil {
			return finding{}, err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		found := finding{detail: now.describe() + ", not injected", figures: now.figures()}
		if before, ok := f.before[n.ID()]; ok {
			found.presence = f.probe(before, now, f.healed)
			found.detail = fmt.Sprintf("%s; before: %s", now.describe(), before.describe())
			for name, v := range before.figures() {
				found.figures[name+"_before"] = v
			}
		} else if !f.injected {
			found.presence = f.probe(now, now, false)
			err = f.ready(now)
		}
		return found, nodeError(n.ID(), f.fault, err)
	})
}

// ProbeOthers reads the state of all other nodes that the fault could have hit.
func (f *stateFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	f.mu.Lock()
	before := f.before
	f.mu.Unlock()
	others := slices.DeleteFunc(f.others(c, exclude), func(n cluster.Node) bool {
		s, known := before[n.ID()]
		return !known || f.ready(s) != nil
	})
	return observeOthers(others, func(n cluster.Node) (finding, error) {
		now, err := f.read(ctx, n)
		if err != nil {
			return finding{}, err
		}
		found := finding{detail: now.describe(), figures: now.figures()}
		if f.affected(before[n.ID()], now) {
			found.presence = full
		}
		return found, nil
	})
}

func (s nodeState) describe() string {
	text := describe(s.State)
	if s.power != nil {
		text += ", " + english.Plural(s.power.Cuts, "power failure", "")
	}
	if s.data != nil {
		text += fmt.Sprintf(", %s, %d bytes", english.Plural(s.data.Files, "file", ""), s.data.Bytes)
	}
	return text
}

func (s nodeState) figures() map[string]float64 {
	f := map[string]float64{
		"running": oneIf(s.Running), "oom_killed": oneIf(s.OOMKilled), "paused": oneIf(s.Paused),
		"pid": float64(s.PID), "start_time": float64(s.StartTime), "exit_code": float64(s.ExitCode),
	}
	if s.power != nil {
		f["power_cuts"], f["pending_bytes"] = float64(s.power.Cuts), float64(s.power.PendingBytes)
		f["pending_entries"] = float64(s.power.PendingEntries)
	}
	if s.data != nil {
		f["files"], f["bytes"] = float64(s.data.Files), float64(s.data.Bytes)
	}
	return f
}

func describe(s cluster.State) string {
	switch {
	case !s.Running && s.ExitCode == exitUnknown:
		return "not running (exit code not known yet)"
	case !s.Running && s.OOMKilled:
		return fmt.Sprintf("killed by the kernel, out of memory (exit code %d)", s.ExitCode)
	case !s.Running:
		return fmt.Sprintf("not running (exit code %d)", s.ExitCode)
	case s.Paused:
		return fmt.Sprintf("paused (process %d, started at tick %d)", s.PID, s.StartTime)
	default:
		return fmt.Sprintf("running (process %d, started at tick %d)", s.PID, s.StartTime)
	}
}

func processState(ctx context.Context, n cluster.Node) (nodeState, error) {
	s, err := n.State(ctx)
	return nodeState{State: s}, nodeError(n.ID(), "read state of", err)
}

func killed(s cluster.State) bool { return s.ExitCode == exitKilled || s.ExitCode == exitUnknown }

func sameProcess(a, b cluster.State) bool { return a.PID == b.PID && a.StartTime == b.StartTime }

// hasEnded reports whether the process from before no longer runs, perhaps because it was
// restarted.
func hasEnded(before, now nodeState) bool {
	return !now.Running || !sameProcess(before.State, now.State)
}

func requireRunning(s nodeState) error {
	if !s.Running {
		return cluster.ErrNotRunning
	}
	return nil
}

// stoppedBy judges a process that must have ended in a certain way.
func stoppedBy(now nodeState, wanted bool) presence {
	switch {
	case now.Running:
		return absent
	case wanted:
		return full
	default:
		return partial
	}
}

// signalAndWait sends a signal that ends the daemon and waits for the exit.
func signalAndWait(ctx context.Context, n cluster.Node, sig syscall.Signal, hitting func()) error {
	hitting()
	if err := n.Signal(ctx, sig); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, exitBound)
	defer cancel()
	if err := n.WaitExit(ctx); err != nil {
		return fmt.Errorf("wait for the exit after %v: %w", sig, err)
	}
	return nil
}

// startAgain starts a stopped node. It first kills a daemon that is still shutting down.
func startAgain(ctx context.Context, n cluster.Node, before, now cluster.State) error {
	if now.Running && !sameProcess(before, now) {
		return nil
	}
	if now.Running {
		if err := n.Signal(ctx, syscall.SIGKILL); err != nil && !errors.Is(err, cluster.ErrNotRunning) {
			return err
		}
	}
	bound, cancel := context.WithTimeout(ctx, exitBound)
	defer cancel()
	if err := n.WaitExit(bound); err != nil {
		return fmt.Errorf("wait for the exit: %w", err)
	}
	if err := n.Start(ctx); !errors.Is(err, cluster.ErrRunning) {
		return err
	}
	return nil
}
