package leak

import (
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestAServerIsAboveItsLevelUntilItsStreamsAreDeleted(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, c := t.Context(), &Check{}
	server, err := program.Resolve(ctx, "nats-server@"+program.LatestServer, program.Options{})
	must(err)
	backend := process.New(process.Options{Dir: t.TempDir()})
	defer func() { must(backend.Close()) }()
	oneNode := engine.Scenario{Name: "leak", Topology: cluster.Single(1, 0)}
	r, err := engine.Begin(ctx, oneNode, engine.Settings{Backend: backend, Build: server,
		RunID: "test", PlainText: true, Log: slog.New(slog.DiscardHandler)})
	must(err)
	must(r.Play(ctx, engine.StartAll(), engine.Converge("first start"), c.MeasureBaseline()))
	must(r.Env.CreateBucket(ctx, "B", 1, false))
	if got := c.excess(ctx, r.Node("n1")); !strings.Contains(got, "in server.(*stream).internalLoop") {
		t.Errorf("with a stream the excess is %q", got)
	}
	must(r.Play(ctx, c.Teardown()))
	if got := c.excess(ctx, r.Node("n1")); got != "" || len(c.Claims(r)) != 1 {
		t.Errorf("after the teardown the excess is %q, and the claims are %v", got, c.Claims(r))
	}
	must(r.Play(ctx, engine.StopAll(syscall.SIGKILL)))
	if allRunning(ctx, r.Cluster) {
		t.Error("a killed node counts as running")
	}
}
