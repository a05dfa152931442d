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

// How long a fault lasts that a scenario does not wait out.
const (
	NodeDownFor = 3 * time.Second
	PowerOffFor = 3 * time.Second
	// LeaderSilentFor lets a new leader work for about three seconds before a frozen one returns.
	LeaderSilentFor = 4*time.Second + failover.ExtraDelay
)

// Chances of a page to survive a power failure that was not synced, in percent.
const (
	AllLost  = 0
	HalfLost = 50
)

const rejoinLimit = time.Minute

// KillName is the label of a kill, counted from 0.
func KillName(i int) string { return fmt.Sprintf("kill-%d", i+1) }

// UntilRejoined waits until the victim of a kill has heard from the leaders of the meta group and of
// the orders. Its catch-up has then only begun. An earlier kill of another node would end the quorum.
func UntilRejoined(kill string) engine.Step {
	return engine.Do("wait until the node of "+kill+" has rejoined", func(ctx context.Context, r *engine.Run) error {
		id := r.Chosen[kill][0]
		return r.Until(ctx, rejoinLimit, "leader that "+string(id)+" follows", func(ctx context.Context) bool {
			v := observe.Node(ctx, r.Node(id))
			orders := v.Stream(traffic.OrdersReplicas)
			return v.MetaLeader != "" && orders != nil && orders.Leader != ""
		})
	}).As(engine.StepSpec{Verb: verb.WaitEvidence})
}

// WipeNode empties the disk of a stopped node.
func WipeNode(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
	storage, ok := r.Node(id).(cluster.Storage)
	if !ok {
		return fmt.Errorf("the disk of %s cannot be wiped", id)
	}
	had, err := storage.Wipe(ctx)
	if err != nil {
		return fmt.Errorf("wipe %s: %w", id, err)
	}
	r.Rec.Event(history.Event{Kind: "node", Name: "wiped", Nodes: []string{string(id)},
		Data: map[string]any{"files": float64(had.Files), "bytes": float64(had.Bytes)}})
	return nil
}

// WhileClientsRest pauses the clients and waits until all replicas are identical.
func WhileClientsRest(when string, steps ...engine.Step) []engine.Step {
	return slices.Concat([]engine.Step{engine.PauseLoad(), engine.Converge(when)}, steps,
		[]engine.Step{engine.ResumeLoad()})
}

// Restart stops and starts a node, and waits for a steady state. Unlike the fault of that name it
// probes nothing, so the time until convergence is that of the start alone.
func Restart(id cluster.NodeID) []engine.Step {
	return []engine.Step{
		engine.Do("restart "+string(id), func(ctx context.Context, r *engine.Run) error { return r.RestartNode(ctx, id) }),
		engine.Converge("after the restart of " + string(id)),
	}
}
