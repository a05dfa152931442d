package generate_test

import (
	"bytes"
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/generate"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func until(t *testing.T, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for !done() && await.Sleep(ctx, 20*time.Millisecond) {
	}
	must(t, ctx.Err())
}

// start runs a cluster of child processes.
func start(t *testing.T, name string, nodes int) *workload.Env {
	t.Helper()
	ctx := t.Context()
	server, err := program.Resolve(ctx, name, program.Options{})
	must(t, err)
	id, err := workload.NewIdentity()
	must(t, err)
	operator, err := workload.NewIdentity()
	must(t, err)
	backend := process.New(process.Options{Dir: t.TempDir()})
	t.Cleanup(func() { must(t, backend.Close()) })
	c, err := backend.NewCluster(ctx, cluster.Spec{RunID: "test", Name: "generate", Build: server,
		Topology: cluster.Single(nodes, 0),
		AdminKey: id.Public(), SystemKey: operator.Public(), PlainText: true, Sync: "2m"})
	must(t, err)
	for _, n := range c.Nodes() {
		must(t, n.Start(ctx))
	}
	for _, n := range c.Nodes() {
		until(t, func() bool { code, _, _ := observe.Get(ctx, n.Endpoints().Ready); return code == http.StatusOK })
	}
	return &workload.Env{Cluster: c, Identity: id, Users: map[string]workload.Identity{workload.SystemAccount: operator}}
}

// record runs a generator on nats-server without faults, until it has done so many operations.
func record(t *testing.T, g workload.Workload, nodes int, seed uint64, ops int64) *history.History {
	t.Helper()
	return recordIn(t, start(t, "nats-server@"+program.LatestServer, nodes), g, seed, ops)
}

func recordIn(t *testing.T, e *workload.Env, g workload.Workload, seed uint64, ops int64) *history.History {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var file bytes.Buffer
	rec, err := history.NewRecorder(&file)
	must(t, err)
	e.Recorder, e.Seed = rec, seed
	defer g.Close()
	must(t, g.Setup(ctx, e))
	running, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- g.Run(running, e) }()
	before, _ := rec.Counts()
	until(t, func() bool { n, _ := rec.Counts(); return n >= before+ops })
	stop()
	must(t, <-ended)
	must(t, g.Drain(ctx, e))
	must(t, rec.Close())
	h, err := history.Read(&file)
	must(t, err)
	return h
}

// withoutAudit saves the time of reading everything back.
type withoutAudit struct{ *generate.Generator }

func (withoutAudit) Drain(context.Context, *workload.Env) error { return nil }

func TestTheModelAllowsWhatAServerDoes(t *testing.T) {
	t.Parallel()
	g := &generate.Generator{Features: []string{}, Clients: 2, Streams: 2, Rate: 500}
	if r := check.Judge(check.JetStream{}, record(t, g, 1, 1, 200)); r.Verdict != check.Pass {
		t.Errorf("%s: %s", r.Verdict, r.Reason)
	}
}
