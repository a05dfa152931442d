package process

import (
	"context"

	"github.com/unibus/unibus/internal/footprint"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Agent implements cluster.Agented.
func (n *node) Agent() cluster.Agent { return nodeAgent{n} }

// nodeAgent reads the daemon's counters, and leaves the other methods to the links.
type nodeAgent struct{ *node }

// Call implements cluster.Agent.
func (a nodeAgent) Call(ctx context.Context, method string, params, result any) error {
	switch result := result.(type) {
	case *agent.Counters:
		return readDaemon(ctx, a.node, agent.CountersOf, result)
	case *footprint.Footprint:
		return readDaemon(ctx, a.node, footprint.Of, result)
	}
	return linkAgent{a.cluster.links, a.id}.Call(ctx, method, params, result)
}

func readDaemon[T any](ctx context.Context, n *node, read func(pid int) (T, error), result *T) error {
	state, err := n.State(ctx)
	if err != nil {
		return err
	}
	if !state.Running {
		return cluster.ErrNotRunning
	}
	*result, err = read(state.PID)
	return err
}
