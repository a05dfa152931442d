package workload_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// bound is far above what any of these tests takes on a busy machine.
const bound = 4 * time.Minute

// testbed is a cluster of plain nats-server, and a record of what its clients see.
type testbed struct {
	cluster.Cluster
	env    *workload.Env
	rec    *history.Recorder
	record bytes.Buffer
}

// newTestbed creates a cluster, and a context with the time that a test may take. No node runs yet.
func newTestbed(t *testing.T, size int) (context.Context, *testbed) {
	t.Helper()
	server, err := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	id, err := workload.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	backend := process.New(process.Options{Dir: t.TempDir()})
	t.Cleanup(func() {
		if err := backend.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
	})
	b := &testbed{}
	b.Cluster, err = backend.NewCluster(t.Context(), cluster.Spec{RunID: "test", Name: "workload", Build: server,
		Topology: cluster.Single(size, 0), AdminKey: id.Public(), PlainText: true, Sync: "2m"})
	if err != nil {
		t.Fatal(err)
	}
	if b.rec, err = history.NewRecorder(&b.record); err != nil {
		t.Fatal(err)
	}
	b.env = &workload.Env{Cluster: b, Recorder: b.rec, Seed: 7, Identity: id,
		Log: slog.New(slog.NewTextHandler(testLog{t}, nil))}
	ctx, cancel := context.WithTimeout(t.Context(), bound) // it starts after the build of the server
	t.Cleanup(cancel)
	return ctx, b
}

// testLog shows the clients' log with the test that they belong to.
type testLog struct{ t *testing.T }

func (l testLog) Write(b []byte) (int, error) {
	l.t.Log(strings.TrimSpace(string(b)))
	return len(b), nil
}

// start starts nodes, all by default, and waits until they are ready.
func (b *testbed) start(ctx context.Context, t *testing.T, nodes ...cluster.Node) {
	t.Helper()
	if len(nodes) == 0 {
		nodes = b.Nodes()
	}
	for _, n := range nodes {
		if err := n.Start(ctx); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		eventually(ctx, t, "readiness of "+string(n.ID()), func() bool {
			code, _, err := observe.Get(ctx, n.Endpoints().Ready)
			return err == nil && code == http.StatusOK
		})
	}
}

// kill ends a node with SIGKILL.
func kill(ctx context.Context, t *testing.T, n cluster.Node) {
	t.Helper()
	if err := n.Signal(ctx, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := n.WaitExit(ctx); err != nil {
		t.Fatal(err)
	}
}

// eventually waits until f returns true.
func eventually(ctx context.Context, t *testing.T, what string, f func() bool) {
	t.Helper()
	for !f() {
		if !await.Sleep(ctx, 50*time.Millisecond) {
			t.Fatalf("the test waited in vain for: %s", what)
		}
	}
}

// history closes the record and reads it back, as a checker would.
func (b *testbed) history(t *testing.T) *history.History {
	t.Helper()
	if err := b.rec.Close(); err != nil {
		t.Fatal(err)
	}
	h, err := history.Read(&b.record)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// ops counts the operations of a kind with one of the outcomes. "" and no outcomes stand for any.
func (b *testbed) ops(kind history.Kind, outcomes ...history.Outcome) (n int) {
	b.rec.Last(func(h *history.History) {
		for i := range h.Ops {
			if (kind == "" || h.Ops[i].Kind == kind) && (outcomes == nil || slices.Contains(outcomes, h.Ops[i].Outcome)) {
				n++
			}
		}
	})
	return n
}
