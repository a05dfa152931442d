package engine_test

import (
	"context"
	"syscall"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/workload"
)

// readerOfNodes counts the nodes that run when it is read back.
type readerOfNodes struct{ running int }

func (*readerOfNodes) Name() string                               { return "reader" }
func (*readerOfNodes) Setup(context.Context, *workload.Env) error { return nil }
func (*readerOfNodes) Run(context.Context, *workload.Env) error   { return nil }
func (*readerOfNodes) Close()                                     {}

func (r *readerOfNodes) Drain(ctx context.Context, env *workload.Env) error {
	for _, n := range env.Cluster.Nodes() {
		if s, err := n.State(ctx); err == nil && s.Running {
			r.running++
		}
	}
	return nil
}

func TestReadBackAfterTimeout(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	reader := &readerOfNodes{}
	s := enginetest.Scenario(engine.StartAll(), engine.StartLoad(reader), engine.StopAll(syscall.SIGKILL),
		engine.MoreOpsWithin(1, enginetest.Soon), engine.StopLoad())
	enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t},
		func(set *engine.Settings) { set.Env.Backend = "process" })
	if reader.running != 3 {
		t.Errorf("the data was read back from %d nodes, want 3", reader.running)
	}
}
