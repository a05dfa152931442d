//go:build long

package docker_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/program"
)

// helpers builds the programs that run beside each daemon.
var helpers = sync.OnceValues(func() (docker.Options, error) {
	agent, errAgent := program.Agent(context.Background(), program.Options{})
	pause, errPause := program.Pause(context.Background(), program.Options{})
	return docker.Options{Pause: pause, Agent: agent}, errors.Join(errAgent, errPause)
})

func backend(t *testing.T) (*docker.Backend, cluster.Build) {
	t.Helper()
	ctx := t.Context()
	if err := docker.Available(ctx); err != nil {
		t.Skipf("needs containers: %v", err)
	}
	sub, err := program.Resolve(ctx, plainServer, program.Options{GOOS: "linux"})
	if err != nil {
		t.Fatal(err)
	}
	options, err := helpers()
	if err != nil {
		t.Fatal(err)
	}
	d, err := docker.New(ctx, options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d, sub
}

// TestBackendsAtOnce is for the race detector: what testcontainers keeps once per process is set up
// once.
func TestBackendsAtOnce(t *testing.T) {
	if err := docker.Available(t.Context()); err != nil {
		t.Skipf("needs containers: %v", err)
	}
	var all sync.WaitGroup
	for range 32 {
		all.Go(func() {
			if _, err := docker.Engine(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func newCluster(t *testing.T, d *docker.Backend, sub cluster.Build, run string) cluster.Cluster {
	t.Helper()
	began := time.Now()
	c, err := d.NewCluster(t.Context(), cluster.Spec{RunID: run, Name: "t", Build: sub, AdminKey: adminKey})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("pods in %v", time.Since(began))
	t.Cleanup(func() {
		began := time.Now()
		if err := c.Close(context.Background()); err != nil {
			t.Error(err)
		}
		t.Logf("gone in %v", time.Since(began))
	})
	return c
}

func startAll(t *testing.T, c cluster.Cluster) {
	t.Helper()
	for _, n := range c.Nodes() {
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func awaitHealthy(t *testing.T, n cluster.Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		if code, _, err := observe.Get(ctx, n.Endpoints().Ready); err == nil && code == http.StatusOK {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%s is not healthy after a minute", n.ID())
		case <-tick.C:
		}
	}
}

// A leaf finds its hub again by name, and the harness by the same URL.
func TestANodeReturnsWithAnotherAddress(t *testing.T) {
	t.Parallel()
	d, sub := backend(t)
	ctx := t.Context()
	c, err := d.NewCluster(ctx, cluster.Spec{RunID: "test-move", Name: "t", Build: sub, AdminKey: adminKey,
		Topology: cluster.Topology{DNS: true, Clusters: []cluster.Site{
			{Name: "hub", Nodes: cluster.Numbered(1, 1)}, {Name: "shop", Nodes: cluster.Numbered(2, 1), LeafOf: "hub"}}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	startAll(t, c)
	hub, leaf := c.Nodes()[0], c.Nodes()[1]
	awaitAnswer(t, leaf.Endpoints().Monitor+"/leafz", hub.(cluster.Agented).PeerAddr())
	if _, err := hub.(cluster.Relocatable).Relocate(ctx); !errors.Is(err, cluster.ErrRunning) {
		t.Errorf("moving a running node: %v, want ErrRunning", err)
	}
	old := hub.(cluster.Agented).PeerAddr()
	err = errors.Join(hub.(cluster.Reconfigurable).Reconfigure(ctx, cluster.Settings{"max_payload": 4321}),
		hub.Signal(ctx, cluster.SIGUSR2), hub.WaitExit(ctx))
	if err != nil {
		t.Fatal(err)
	}
	addr, err := hub.(cluster.Relocatable).Relocate(ctx)
	if err := errors.Join(err, hub.Start(ctx)); err != nil || addr == old {
		t.Fatalf("moved from %s to %s: %v", old, addr, err)
	}
	awaitAnswer(t, leaf.Endpoints().Monitor+"/leafz", addr)
	awaitAnswer(t, hub.Endpoints().Monitor+"/varz", `"max_payload": 4321`)
}

func awaitAnswer(t *testing.T, url, part string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if !await.Until(ctx, 50*time.Millisecond, func() bool {
		_, body, _ := observe.Get(ctx, url)
		return strings.Contains(string(body), part)
	}) {
		t.Fatalf("%s never had %s", url, part)
	}
}

func TestLifeOfACluster(t *testing.T) {
	t.Parallel()
	d, sub := backend(t)
	c := newCluster(t, d, sub, "test-life")
	_, err := d.NewCluster(t.Context(), cluster.Spec{RunID: "test-life", Name: "t", Build: sub, AdminKey: adminKey})
	if !errors.Is(err, docker.ErrNameTaken) || strings.Contains(err.Error(), "\n") {
		t.Errorf("a second cluster of the same name: %v, want one sentence with %v", err, docker.ErrNameTaken)
	}
	began := time.Now()
	startAll(t, c)
	for _, n := range c.Nodes() {
		awaitHealthy(t, n)
	}
	t.Logf("healthy %v after the first start", time.Since(began))
	n1 := c.Nodes()[0]
	before := mustState(t, n1)
	if !before.Running || before.PID == 0 || before.StartTime == 0 {
		t.Fatalf("a running node says %+v", before)
	}
	if err := n1.Start(t.Context()); !errors.Is(err, cluster.ErrRunning) {
		t.Errorf("starting a running node: %v, want ErrRunning", err)
	}

	t.Run("another certificate", func(t *testing.T) { rekey(t, n1) })
	t.Run("pause and continue", func(t *testing.T) {
		if err := n1.Signal(t.Context(), cluster.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		if s := mustState(t, n1); !s.Paused || !s.Running {
			t.Errorf("a paused node says %+v", s)
		}
		if err := n1.Signal(t.Context(), cluster.SIGCONT); err != nil {
			t.Fatal(err)
		}
		if s := mustState(t, n1); s.Paused || s.StartTime != before.StartTime {
			t.Errorf("a continued node says %+v, it was %+v", s, before)
		}
	})

	t.Run("kill and start again at the same address", func(t *testing.T) {
		was := n1.Endpoints()
		if err := n1.Signal(t.Context(), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		if err := n1.WaitExit(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := mustState(t, n1); s.Running || s.ExitCode != 137 {
			t.Errorf("a killed node says %+v, want exit code 137", s)
		}
		if err := n1.Signal(t.Context(), syscall.SIGKILL); !errors.Is(err, cluster.ErrNotRunning) {
			t.Errorf("killing a dead node: %v, want ErrNotRunning", err)
		}
		if err := n1.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		awaitHealthy(t, n1)
		if now := n1.Endpoints(); now != was {
			t.Errorf("endpoints changed from %+v to %+v", was, now)
		}
		if s := mustState(t, n1); s.StartTime == before.StartTime {
			t.Error("the new life has the old one's start time")
		}
	})

	t.Run("copy and wipe the store", func(t *testing.T) { copyAndWipe(t, n1) })

	t.Run("isolate, in force and healed", func(t *testing.T) {
		var stages []string
		inj := &faults.Injector{Cluster: c, Report: func(stage history.Stage, f faults.Fault, o faults.Observation,
			took time.Duration) {
			stages = append(stages, string(stage))
			t.Logf("%s %s %v %s", stage, f.Name(), took, o.Detail)
		}}
		if err := inj.Run(t.Context(), faults.Isolate()("n2"), func(context.Context) error { return nil }); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(stages, " "); got != "absent decided in-force others still-on healing healed" {
			t.Errorf("stages: %s", got)
		}
	})

	t.Run("collect", func(t *testing.T) {
		dir := t.TempDir()
		if err := c.Collect(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		b, err := os.ReadFile(filepath.Join(dir, "n1", "daemon.log"))
		if err != nil || !strings.Contains(string(b), "Server is ready") {
			t.Errorf("log of n1: %d bytes, %v", len(b), err)
		}
	})
}

func mustState(t *testing.T, n cluster.Node) cluster.State {
	t.Helper()
	s, err := n.State(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func copyAndWipe(t *testing.T, n cluster.Node) {
	t.Helper()
	st := n.(cluster.Storage)
	if _, err := st.Wipe(t.Context()); !errors.Is(err, cluster.ErrRunning) {
		t.Errorf("wiping a running node: %v, want ErrRunning", err)
	}
	if err := n.Signal(t.Context(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := n.WaitExit(t.Context()); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := st.CopyStore(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, "jetstream")); err != nil {
		t.Errorf("the copied store has no jetstream folder: %v", err)
	}
	was, err := st.Wipe(t.Context())
	if err != nil || was.Files == 0 {
		t.Fatalf("wipe found %+v, %v", was, err)
	}
	if now, err := st.Usage(t.Context()); err != nil || now.Files != 0 {
		t.Errorf("after the wipe: %+v, %v", now, err)
	}
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitHealthy(t, n)
}

// Daemon and agent of a pod are made at the same time and share a new volume: making many pods at
// once must not fail.
func TestManyPodsAtOnce(t *testing.T) {
	d, sub := backend(t)
	const clusters = 6
	errs := make(chan error, clusters)
	for i := range clusters {
		go func() {
			c, err := d.NewCluster(t.Context(), cluster.Spec{RunID: "test-many", Name: fmt.Sprintf("c%d", i), Build: sub,
				AdminKey: adminKey})
			if err == nil {
				err = c.Close(context.Background())
			}
			errs <- err
		}()
	}
	for range clusters {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}
