package generate_test

import (
	"bytes"
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/generate"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// record runs a generator on child processes without faults, until it has done so many operations.
func record(t *testing.T, g workload.Workload, nodes int, seed uint64, ops int64) *history.History {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server, err := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	must(err)
	id, err := workload.NewIdentity()
	must(err)
	operator, err := workload.NewIdentity()
	must(err)
	backend := process.New(process.Options{Dir: t.TempDir()})
	defer func() { must(backend.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	c, err := backend.NewCluster(ctx, cluster.Spec{RunID: "test", Name: "generate", Build: server, Size: nodes,
		AdminKey: id.Public(), SystemKey: operator.Public(), PlainText: true, Sync: "2m"})
	must(err)
	for _, n := range c.Nodes() {
		must(n.Start(ctx))
	}
	until := func(done func() bool) {
		for !done() && await.Sleep(ctx, 20*time.Millisecond) {
		}
		must(ctx.Err())
	}
	for _, n := range c.Nodes() {
		until(func() bool { code, _, _ := observe.Get(ctx, n.Endpoints().Ready); return code == http.StatusOK })
	}
	var file bytes.Buffer
	rec, err := history.NewRecorder(&file)
	must(err)
	e := &workload.Env{Cluster: c, Recorder: rec, Seed: seed, Identity: id,
		Users: map[string]workload.Identity{workload.SystemAccount: operator}}
	defer g.Close()
	must(g.Setup(ctx, e))
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- g.Run(running, e) }()
	before, _ := rec.Counts()
	until(func() bool { n, _ := rec.Counts(); return n >= before+ops })
	stop()
	must(<-ended)
	must(g.Drain(ctx, e))
	must(rec.Close())
	h, err := history.Read(&file)
	must(err)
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
