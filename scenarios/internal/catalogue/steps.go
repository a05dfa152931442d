package catalogue

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file has the steps and constants that several of the built-in scenarios share.

// Durations of faults that a scenario holds for a fixed time.
const (
	NodeDownFor = 3 * time.Second
	PowerOffFor = 3 * time.Second
	// LeaderSilentFor is long enough for a new leader to work for about three seconds before the frozen leader
	// returns.
	LeaderSilentFor = 4*time.Second + failover.ExtraDelay
)

// Probabilities, in percent, that an unsynced page survives a power failure.
const (
	KeepNoPages     = 0
	KeepHalfOfPages = 50
)

const rejoinTimeout = time.Minute

// KillLabel returns the label of the kill with index i: "kill-1" for index 0.
func KillLabel(i int) string { return fmt.Sprintf("kill-%d", i+1) }

// UntilRejoined returns a step that waits until the node hit by the named kill knows the meta leader and the leader
// of the orders stream. The node may still be catching up at that point. Killing another node any earlier would
// break the quorum.
func UntilRejoined(kill string) engine.Step {
	return engine.Do("wait until the node of "+kill+" has rejoined", func(ctx context.Context, r *engine.Run) error {
		id := r.Chosen[kill][0] // r.Chosen has the nodes that each labelled step hit
		return r.Until(ctx, rejoinTimeout, "leader that "+string(id)+" follows", func(ctx context.Context) bool {
			v := observe.Node(ctx, r.Node(id))
			orders := v.Stream(traffic.OrdersReplicas) // the constant is ACCOUNT/STREAM, not a count
			return v.MetaLeader != "" && orders != nil && orders.Leader != ""
		})
	}).As(engine.StepSpec{Verb: verb.WaitEvidence})
}

// WipeNode empties the disk of a stopped node.
func WipeNode(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
	storage, ok := r.Node(id).(cluster.Storage)
	if !ok {
		return fmt.Errorf("cannot wipe the disk of %s: the backend has no access to node storage", id)
	}
	wiped, err := storage.Wipe(ctx)
	if err != nil {
		return fmt.Errorf("wipe %s: %w", id, err)
	}
	r.Rec.Event(history.Event{Kind: "node", Name: "wiped", Nodes: []string{string(id)},
		Data: map[string]any{"files": float64(wiped.Files), "bytes": float64(wiped.Bytes)}})
	return nil
}

// WithClientsPaused pauses the clients, waits until the cluster has converged, runs steps and resumes the clients. when
// labels the wait in the report.
func WithClientsPaused(when string, steps ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.PauseLoad(), engine.Converge(when)}, steps,
		[]engine.Step{engine.ResumeLoad()})
}

// Restart returns steps that stop and start a node, and wait for the cluster to converge. Unlike the fault
// "restart", they run no probes, so the time to converge reflects only the node's start.
func Restart(id cluster.NodeID) []engine.Step {
	return []engine.Step{
		engine.Do("restart "+string(id), func(ctx context.Context, r *engine.Run) error { return r.RestartNode(ctx, id) }),
		engine.Converge("after the restart of " + string(id)),
	}
}
