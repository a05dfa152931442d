package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// TestEachPartReachesTheHealthEndpoints breaks one part of a running node at a time. The tests of package health cannot
// notice a fact that nobody collects.
func TestEachPartReachesTheHealthEndpoints(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	t.Parallel()
	const size = 1 << 30
	var free atomic.Int64
	free.Store(size)
	c := newInProcess(t, nil)
	c.prepare = func(d *testNode) {
		d.store.volume = func(string) space.Volume { return space.Volume{Size: size, Free: free.Load()} }
	}
	c.startAll()
	n := c.nodes[0]
	routes := (&endpoints{eval: n.evaluator.Evaluator, metrics: http.NotFoundHandler()}).routes()
	answers := func(path string, code int, text string) {
		t.Helper()
		untilTrue(t, fmt.Sprintf("%s answers %d and %q", path, code, text), func() bool {
			w := httptest.NewRecorder()
			routes.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			return w.Code == code && strings.Contains(w.Body.String(), text)
		})
	}
	refuses := func(reason string) {
		t.Helper()
		answers("/healthz", http.StatusServiceUnavailable, reason)
		answers("/readyz", http.StatusServiceUnavailable, reason)
	}
	answers("/healthz", http.StatusOK, "ok")
	answers("/readyz", http.StatusOK, "ok")

	n.cluster.size.Store(5) // the meta group knows better
	untilTrue(t, "the node knows its cluster's size and its peers", func() bool {
		return n.cluster.clusterSize() == 3 && n.evaluator.peersUp()["n2"]
	})

	n.access.seeding.Store(true)
	refuses("the seed file is not imported yet")
	n.access.seeding.Store(false)

	n.store.guard.SetReason("the store needs a repair")
	refuses("the store needs a repair")
	n.store.guard.SetReason("")

	probe := filepath.Join(n.cfg.DataDir, diskprobe.File)
	untilTrue(t, "a directory has replaced the probe's file", func() bool {
		return errors.Join(os.Remove(probe), os.Mkdir(probe, 0o700)) == nil
	})
	refuses("the data directory does not take writes")
	if err := os.Remove(probe); err != nil {
		t.Fatal(err)
	}

	c.stop(1)
	c.stop(2)
	refuses("no quorum")
	answers("/healthz", http.StatusServiceUnavailable, "no write has gone through a quorum for")

	free.Store(48 << 20) // less than the reserve; without its peers, the node cannot step out
	answers("/healthz", http.StatusServiceUnavailable, "the disk is short of space")

	disconnected := *n.running.Load() // a copy, because the node needs its real connection to stop
	disconnected.Control = servertest.Connect(t, servertest.Start(t, &server.Options{}))
	disconnected.Control.Close()
	connected := n.running.Swap(&disconnected)
	refuses("the control plane's own connection")
	n.running.Store(connected)

	n.evaluator.markStopping()
	refuses("shutting down")
}

func TestANewNodeKnowsNothingYet(t *testing.T) {
	cfg := DefaultConfig()
	cfg.DataDir = t.TempDir()
	n := newNode(cfg, slog.New(slog.DiscardHandler), nil)
	n.cluster.size.Store(5)
	f := factCollector{cluster: n.cluster, store: n.store, access: n.access, stopping: n.evaluator.stopping.Load,
		running: n.running.Load}.collect()
	if f.Started || f.UsersLoaded || f.DiskAge != health.Never || f.ProbeAge != health.Never || f.ClusterSize != 5 {
		t.Errorf("before its start, a node has the facts %+v", f)
	}
}

func TestOnlyAFormedMetaGroupDecidesTheSize(t *testing.T) {
	peers := map[string]time.Duration{"n2": 0, "n3": 0, "n4": 0, "n5": 0}
	for _, tc := range []struct {
		meta health.Group
		want int
	}{
		{health.Group{}, 3},
		{health.Group{Exists: true, Fresh: true, Size: 5, MemberAge: peers}, 3},
		{health.Group{Exists: true, Size: 5, MemberAge: peers}, 5},
	} {
		m := newMembership(DefaultConfig(), slog.New(slog.DiscardHandler), nil)
		m.size.Store(3)
		f := health.Facts{Meta: tc.meta}
		m.describe(&f)
		if m.learnSize(&f); f.ClusterSize != tc.want || m.clusterSize() != tc.want || f.WantReplicas < 3 {
			t.Errorf("with %+v, the size is %d, and %d replicas are wanted", tc.meta, f.ClusterSize, f.WantReplicas)
		}
	}
}

func TestTheServerSyncsEachWriteByDefault(t *testing.T) {
	for setting, want := range map[string]time.Duration{DefaultConfig().Sync: 0, "2m": 2 * time.Minute} {
		var o server.Options
		err := setJetStream(&o, Config{Sync: setting})
		if err != nil || o.SyncAlways != (want == 0) || o.SyncInterval != want {
			t.Errorf("--sync %s gives SyncAlways %t and the interval %v: %v", setting, o.SyncAlways, o.SyncInterval, err)
		}
	}
}
