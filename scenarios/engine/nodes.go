package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	superviseEvery = 500 * time.Millisecond
	restartDelay   = 2 * time.Second // RestartSec of the unit that is shipped
	signalExitCode = 128             // exit codes of processes that a signal ended are higher
)

// JoinIDs is a list of nodes for names and texts.
func JoinIDs(ids []cluster.NodeID) string { return strings.Join(cluster.Names(ids), ", ") }

// Node returns a node of the cluster.
func (r *Run) Node(id cluster.NodeID) cluster.Node { return cluster.Find(r.Cluster, id) }

// StartAll starts all nodes at the same time, but leaf nodes after their hubs.
func StartAll() Step {
	return Do("start all nodes", func(ctx context.Context, r *Run) error {
		waiting, giveUp := context.WithCancel(ctx)
		defer giveUp()
		return r.eachNode(func(n cluster.Node) error {
			r.awaitHub(waiting, n.ID())
			err := r.ensureStarted(ctx, n.ID())
			if err != nil {
				giveUp() // the step has failed, so no leaf need wait
			}
			return err
		})
	}).As(StepSpec{Verb: verb.Start})
}

// awaitHub lets a leaf node find the hub node that it tries first, so that the links of a topology
// are the same in every run. A hub that does not become ready is left to the wait for convergence.
func (r *Run) awaitHub(ctx context.Context, id cluster.NodeID) {
	t := r.Scenario.Topology
	if site, _ := t.SiteOf(id); site.LeafOf != "" {
		hub, _ := t.Site(site.LeafOf)
		members := slices.DeleteFunc(hub.IDs(), func(id cluster.NodeID) bool { return r.Node(id) == nil })
		if err := WaitReady(healthyTimeout, members...).Do(ctx, r); err != nil {
			r.Note("the hub is not ready", err.Error(), id)
		}
	}
}

// Start starts nodes in this order, with a pause between two of them.
func Start(pause time.Duration, ids ...cluster.NodeID) Step {
	name := "start " + JoinIDs(ids)
	if len(ids) > 1 {
		name += fmt.Sprintf(", %v apart", pause)
	}
	return Do(name, func(ctx context.Context, r *Run) error { return r.startInTurn(ctx, pause, ids) }).
		As(StepSpec{Verb: verb.Start, Target: faults.Target{Nodes: ids}, For: faults.Duration(pause)})
}

func (r *Run) startInTurn(ctx context.Context, pause time.Duration, ids []cluster.NodeID) error {
	for i, id := range ids {
		if i > 0 && !await.Sleep(ctx, pause) {
			return ctx.Err()
		}
		if err := r.ensureStarted(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

func (r *Run) ensureStarted(ctx context.Context, id cluster.NodeID) error {
	if err := r.StartNode(ctx, id); !errors.Is(err, cluster.ErrRunning) {
		return err
	}
	r.Note("the node runs already", "the step does not start it again", id)
	return nil
}

// StartNode starts a daemon.
func (r *Run) StartNode(ctx context.Context, id cluster.NodeID) error {
	n := r.Node(id)
	if n == nil {
		return fmt.Errorf("start %s: %w", id, faults.ErrUnknownNode)
	}
	if err := n.Start(ctx); err != nil {
		return fmt.Errorf("start %s: %w", id, err)
	}
	r.RecordStart(id)
	return nil
}

// RecordStart records the start of a daemon that a step started by other means, such as a script.
func (r *Run) RecordStart(id cluster.NodeID) {
	r.recordNode(id, "started")
	r.setLastStart()
}

func (r *Run) recordNode(id cluster.NodeID, name string) {
	r.Rec.Event(history.Event{Kind: "node", Name: name, Nodes: []string{string(id)}})
}

// lastStartedAt returns when a daemon last started.
func (r *Run) lastStartedAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastStart
}

// setLastStart restarts the clock of the next [Converge].
func (r *Run) setLastStart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastStart = time.Now()
}

// StopAll sends a signal to all daemons at the same time and waits until they have exited.
func StopAll(sig syscall.Signal) Step {
	return Do("stop all nodes with "+signalName(sig), func(ctx context.Context, r *Run) error {
		return r.stopAll(ctx, sig)
	}).As(StepSpec{Verb: map[syscall.Signal]string{syscall.SIGKILL: verb.KillAll, syscall.SIGTERM: verb.StopAll}[sig]})
}

func (r *Run) stopAll(ctx context.Context, sig syscall.Signal) error {
	return r.eachNode(func(n cluster.Node) error { return r.StopNode(ctx, n.ID(), sig) })
}

// StopNode sends a signal to a daemon, if it runs, and waits until it has exited. One that hangs is
// killed, which fails [NoUnplannedExit].
func (r *Run) StopNode(ctx context.Context, id cluster.NodeID, sig syscall.Signal) error {
	if err := stopOrKill(ctx, r.Node(id), sig); err != nil {
		return err
	}
	r.recordNode(id, "stopped with "+signalName(sig))
	return nil
}

// stopOrKill leaves a daemon that hangs to the claim about exits, if there is one.
func stopOrKill(ctx context.Context, n cluster.Node, sig syscall.Signal) error {
	err := signalAndWait(ctx, n, sig)
	if _, watched := n.(cluster.Watched); watched && sig == syscall.SIGTERM && errors.Is(err, errStillRuns) {
		return signalAndWait(ctx, n, syscall.SIGKILL)
	}
	return err
}

var errStillRuns = fmt.Errorf("it still runs after %v", check.StopLimit)

func signalAndWait(ctx context.Context, n cluster.Node, sig syscall.Signal) error {
	if err := n.Signal(ctx, sig); err != nil && !errors.Is(err, cluster.ErrNotRunning) {
		return fmt.Errorf("send %s to %s: %w", signalName(sig), n.ID(), err)
	}
	limited, cancel := context.WithTimeout(ctx, check.StopLimit)
	defer cancel()
	if err := n.WaitExit(limited); err != nil {
		if ctx.Err() == nil && (limited.Err() != nil || errors.Is(err, context.DeadlineExceeded)) {
			err = errStillRuns
		}
		return fmt.Errorf("wait for the exit of %s: %w", n.ID(), err)
	}
	return nil
}

func signalName(s syscall.Signal) string {
	switch s {
	case syscall.SIGKILL:
		return "SIGKILL"
	case syscall.SIGTERM:
		return "SIGTERM"
	}
	return s.String()
}

// RestartNode stops a daemon with SIGTERM and starts it again.
func (r *Run) RestartNode(ctx context.Context, id cluster.NodeID) error {
	if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
		return err
	}
	return r.StartNode(ctx, id)
}

// UpgradeNode is [Run.RestartNode] with the build under test in the place of the previous one.
func (r *Run) UpgradeNode(ctx context.Context, id cluster.NodeID) error {
	n, ok := r.Node(id).(cluster.Replaceable)
	if !ok {
		return fmt.Errorf("the binary of %s cannot be replaced", id)
	}
	if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
		return err
	}
	if err := n.Replace(ctx, r.Build); err != nil {
		return err
	}
	return r.StartNode(ctx, id)
}

// eachNode calls f for all nodes at the same time.
func (r *Run) eachNode(f func(cluster.Node) error) error {
	nodes := r.Cluster.Nodes()
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = f(n) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Supervise restarts daemons that exit with an error, as systemd does with Restart=on-failure,
// until the scenario ends. A daemon that a signal ended stays down: a fault did that.
// [NoUnplannedExit] judges the exits all the same.
func Supervise() Step {
	return Do("supervise the daemons: one that exits with an error is restarted", func(ctx context.Context, r *Run) error {
		ctx, r.stopSupervisors = context.WithCancel(ctx)
		for _, n := range r.Cluster.Nodes() {
			r.supervisors.Go(func() { r.supervise(ctx, n) })
		}
		return nil
	})
}

func (r *Run) supervise(ctx context.Context, n cluster.Node) {
	for await.Sleep(ctx, superviseEvery) {
		s, err := n.State(ctx)
		if err != nil || s.Running || s.ExitCode <= 0 || s.ExitCode >= signalExitCode {
			continue
		}
		if !await.Sleep(ctx, restartDelay) {
			return
		}
		switch err := n.Start(ctx); {
		case err == nil:
			r.RecordStart(n.ID())
		case errors.Is(err, syscall.EADDRINUSE): // the outage that follows is not the build's fault
			r.fail("restart "+string(n.ID()), err)
			return
		case !errors.Is(err, cluster.ErrRunning):
			r.Note("the supervisor cannot start the daemon", err.Error(), n.ID())
		}
	}
}
