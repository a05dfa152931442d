package process

import (
	"context"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// Agent implements cluster.Agented.
func (n *node) Agent() cluster.Agent { return nodeAgent{n} }

// nodeAgent is the fault agent of a child process. It reads the daemon's resource counters itself, and passes all
// other calls to linkAgent, which controls the proxies between nodes.
type nodeAgent struct{ *node }

// Call implements cluster.Agent.
func (a nodeAgent) Call(ctx context.Context, method string, params, result any) error {
	counters, ok := result.(*agent.Counters)
	if !ok {
		return linkAgent{a.cluster.links, a.id}.Call(ctx, method, params, result)
	}
	state, err := a.State(ctx)
	if err != nil {
		return err
	}
	if !state.Running {
		return cluster.ErrNotRunning
	}
	*counters, err = agent.CountersOf(state.PID)
	return err
}
