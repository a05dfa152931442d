//go:build long

package docker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/program"
)

// things lists what carries a run's label: containers, networks, volumes.
func things(t *testing.T, run string) []string {
	t.Helper()
	cli := engine(t)
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	f := make(client.Filters).Add("label", "io.unibus.run="+run)
	cs, err1 := cli.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: f})
	ns, err2 := cli.NetworkList(ctx, client.NetworkListOptions{Filters: f})
	vs, err3 := cli.VolumeList(ctx, client.VolumeListOptions{Filters: f})
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	var all []string
	for _, c := range cs.Items {
		all = append(all, "container "+strings.Join(c.Names, ","))
	}
	for _, n := range ns.Items {
		all = append(all, "network "+n.Name)
	}
	for _, v := range vs.Items {
		all = append(all, "volume "+v.Name)
	}
	slices.Sort(all)
	return all
}

// containerID finds one container of a run.
func containerID(t *testing.T, run, node, role string) string {
	t.Helper()
	f := make(client.Filters).Add("label", "io.unibus.run="+run, "io.unibus.node="+node, "io.unibus.role="+role)
	cs, err := engine(t).ContainerList(t.Context(), client.ContainerListOptions{All: true, Filters: f})
	if err != nil || len(cs.Items) != 1 {
		t.Fatalf("%s of %s: %d containers, %v", role, node, len(cs.Items), err)
	}
	return cs.Items[0].ID
}

// startTogether starts all nodes at once, as the scenarios do.
func startTogether(t *testing.T, c cluster.Cluster) {
	t.Helper()
	var wg sync.WaitGroup
	for _, n := range c.Nodes() {
		wg.Go(func() {
			if err := n.Start(t.Context()); err != nil {
				t.Errorf("start %s: %v", n.ID(), err)
			}
		})
	}
	wg.Wait()
}

// TestUpAndDown runs membershipd. The other tests run nats-server.
func TestUpAndDown(t *testing.T) {
	t.Parallel()
	d, _ := backend(t)
	sub, err := program.Resolve(t.Context(), "membershipd", program.Options{GOOS: "linux"})
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	c, err := d.NewCluster(t.Context(), cluster.Spec{RunID: "test-time", Name: "t", Build: sub, AdminKey: adminKey})
	if err != nil {
		t.Fatal(err)
	}
	pods := time.Since(began)
	startTogether(t, c)
	started := time.Since(began)
	for _, n := range c.Nodes() {
		awaitHealthy(t, n)
	}
	healthy := time.Since(began)
	secretsStay(t, c)
	if n := len(d.Images()); n != 3 {
		t.Errorf("%d images, want those of pause, agent and daemon: %v", n, d.Images())
	}
	began = time.Now()
	if err := c.Close(t.Context()); err != nil {
		t.Error(err)
	}
	t.Logf("pods %v, started %v, healthy %v; gone in %v", pods, started, healthy, time.Since(began))
	if left := things(t, "test-time"); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Errorf("second close: %v", err)
	}
}

// TestSignalsAndAgents uses one node for each test.
func TestSignalsAndAgents(t *testing.T) {
	t.Parallel()
	d, sub := backend(t)
	c := newCluster(t, d, sub, "test-agent")
	t.Run("state after each signal", func(t *testing.T) { stateAfterEachSignal(t, c.Nodes()[2]) })
	t.Run("an agent that dies", func(t *testing.T) { agentThatDies(t, c.Nodes()[1]) })
	t.Run("a frozen agent blocks no call", func(t *testing.T) { frozenAgentBlocksNoCall(t, c.Nodes()[0]) })
}

// stateAfterEachSignal checks that the state is right at once after each start and signal.
func stateAfterEachSignal(t *testing.T, n cluster.Node) {
	if s := mustState(t, n); s.Running || s.ExitCode != -1 {
		t.Errorf("before the first start: %+v", s)
	}
	for range 3 {
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := mustState(t, n); !s.Running || s.PID == 0 || s.StartTime == 0 {
			t.Errorf("right after the start: %+v", s)
		}
		if err := n.Start(t.Context()); !errors.Is(err, cluster.ErrRunning) {
			t.Errorf("second start: %v, want %v", err, cluster.ErrRunning)
		}
		began := time.Now()
		if err := n.Signal(t.Context(), syscall.SIGKILL); err != nil {
			t.Fatal(err)
		}
		signalled := time.Since(began)
		if s := mustState(t, n); s.Running || s.ExitCode != 137 {
			t.Errorf("right after the kill: %+v", s)
		}
		seen := time.Since(began)
		if err := n.WaitExit(t.Context()); err != nil {
			t.Fatal(err)
		}
		if s := mustState(t, n); s.Running || s.ExitCode != 137 {
			t.Errorf("once the engine knows: %+v", s)
		}
		t.Logf("killed in %v, seen after %v, the engine knows after %v", signalled, seen, time.Since(began))
	}
	exits, err := n.(cluster.Watched).Exits(t.Context())
	if err != nil || len(exits) != 3 {
		t.Fatalf("the exits are %+v (%v), want 3", exits, err)
	}
	for _, e := range exits {
		if !e.Killed || e.Code != 137 || e.At.IsZero() {
			t.Errorf("an exit is %+v", e)
		}
	}
}

func agentThatDies(t *testing.T, n cluster.Node) {
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	a := n.(cluster.Agented).Agent()
	hello, err := agent.Hello.Call(t.Context(), a, agent.None{})
	if err != nil || hello.PID <= 1 || hello.Kernel == "" {
		t.Errorf("hello: %+v, %v", hello, err)
	}
	var refused *agent.Error
	if err := a.Call(t.Context(), "no-such-method", nil, nil); !errors.As(err, &refused) ||
		refused.Code != agent.CodeBadRequest {
		t.Errorf("unknown method: %v, want %s", err, agent.CodeBadRequest)
	}
	if _, err := engine(t).ContainerKill(t.Context(), containerID(t, "test-agent", "n2", "agent"),
		client.ContainerKillOptions{Signal: "SIGKILL"}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	began := time.Now()
	_, err = agent.Hello.Call(ctx, a, agent.None{})
	for err == nil && ctx.Err() == nil { // until the engine has closed the stream
		_, err = agent.Hello.Call(ctx, a, agent.None{})
	}
	if err == nil || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "agent is gone") {
		t.Errorf("a call to a dead agent: %v after %v", err, time.Since(began))
	}
	if err := n.Signal(t.Context(), syscall.SIGKILL); err != nil {
		t.Errorf("a signal without the agent: %v", err)
	}
	if err := n.WaitExit(ctx); err != nil {
		t.Error(err)
	}
	if err := n.Signal(t.Context(), syscall.SIGKILL); !errors.Is(err, cluster.ErrNotRunning) {
		t.Errorf("a second kill: %v, want %v", err, cluster.ErrNotRunning)
	}
}

// frozenAgentBlocksNoCall fills the pipe to an agent that does not read.
func frozenAgentBlocksNoCall(t *testing.T, n cluster.Node) {
	if _, err := engine(t).ContainerKill(t.Context(), containerID(t, "test-agent", "n1", "agent"),
		client.ContainerKillOptions{Signal: "SIGSTOP"}); err != nil {
		t.Fatal(err)
	}
	a := n.(cluster.Agented).Agent()
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	began := time.Now()
	var wg sync.WaitGroup
	for range 200 {
		wg.Go(func() {
			if _, err := agent.Dial.Call(ctx, a, agent.DialParams{Address: strings.Repeat("x", 16<<10)}); err == nil {
				t.Error("a frozen agent answered")
			}
		})
	}
	wg.Wait()
	if took := time.Since(began); took > bound/4 {
		t.Errorf("the calls came back after %v; their bound was a second", took)
	}
}

func TestPublishedPorts(t *testing.T) {
	if docker.Available(t.Context()) == nil && job.Own().JoinsNetwork {
		t.Skip("the test itself runs in a container of the engine")
	}
	_, sub := backend(t)
	options, _ := helpers() // backend has reported an error
	options.Publish = true
	d, err := docker.New(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	c := newCluster(t, d, sub, "test-publish")
	startTogether(t, c)
	for _, n := range c.Nodes() {
		if e := n.Endpoints(); !strings.HasPrefix(e.Client, "nats://127.0.0.1:") ||
			!strings.HasPrefix(e.Monitor, "http://127.0.0.1:") {
			t.Errorf("endpoints of %s: %+v", n.ID(), e)
		}
		awaitHealthy(t, n)
	}
	was := c.Nodes()[2].Endpoints()
	if err := c.Nodes()[2].Signal(t.Context(), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes()[2].WaitExit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes()[2].Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	awaitHealthy(t, c.Nodes()[2])
	if now := c.Nodes()[2].Endpoints(); now != was {
		t.Errorf("endpoints changed from %+v to %+v", was, now)
	}
}

// TestInterruptedClusterLeavesNothing cancels at different moments of the making.
func TestInterruptedClusterLeavesNothing(t *testing.T) {
	d, sub := backend(t)
	for i, after := range []time.Duration{0, 50 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond,
		1100 * time.Millisecond} {
		run := fmt.Sprintf("test-cancel-%d", i)
		ctx, cancel := context.WithTimeout(t.Context(), after)
		c, err := d.NewCluster(ctx, cluster.Spec{RunID: run, Name: "t", Build: sub, AdminKey: adminKey})
		cancel()
		if err == nil { // it was fast
			if err := c.Close(ctx); err != nil {
				t.Error(err)
			}
		} else if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after %v: %v", after, err)
		}
		if left := things(t, run); len(left) > 0 {
			t.Errorf("after %v left behind: %v", after, left)
		}
	}
}

// secretsStay checks that the copies of a node's store and logs do not contain its private key.
func secretsStay(t *testing.T, c cluster.Cluster) {
	t.Helper()
	n := c.Nodes()[0]
	dir := t.TempDir()
	if err := errors.Join(n.Signal(t.Context(), syscall.SIGTERM),
		n.(cluster.Storage).CopyStore(t.Context(), filepath.Join(dir, "store")),
		c.Collect(t.Context(), filepath.Join(dir, "logs"))); err != nil {
		t.Fatal(err)
	}
	files := 0
	err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		files++
		b, err := os.ReadFile(path)
		if err == nil && (launch.Secret(path) || len(b) == 59 && strings.HasPrefix(string(b), "SU")) {
			t.Errorf("%s was collected", path)
		}
		return err
	})
	if err != nil || files == 0 {
		t.Errorf("%d files, %v", files, err)
	}
}
