package enginetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Backend creates clusters of [Node]. The zero value with T set works.
type Backend struct {
	T         *testing.T
	Missing   cluster.Capabilities
	CreateErr error
	Prepare   func(*Cluster) // is called before the engine sees the cluster

	Clusters []*Cluster // that were created
}

// Name implements cluster.Backend.
func (b *Backend) Name() string { return "fake" }

// Capabilities implements cluster.Backend.
func (b *Backend) Capabilities() cluster.Capabilities { return b.Missing }

// Close implements cluster.Backend.
func (b *Backend) Close() error { return nil }

// NewCluster implements cluster.Backend.
func (b *Backend) NewCluster(ctx context.Context, spec cluster.Spec) (cluster.Cluster, error) {
	if err := errors.Join(ctx.Err(), b.CreateErr); err != nil {
		return nil, err
	}
	c := &Cluster{spec: spec}
	for _, id := range spec.Layout().Members() {
		n := &Node{id: id, Ready: true}
		n.server = httptest.NewServer(n)
		c.Members = append(c.Members, n)
	}
	b.T.Cleanup(func() { _ = c.Close(context.WithoutCancel(ctx)) }) // closing twice does no harm
	b.Clusters = append(b.Clusters, c)
	if b.Prepare != nil {
		b.Prepare(c)
	}
	return c, nil
}

// Cluster is three fake nodes.
type Cluster struct {
	Members    []*Node
	CollectErr error
	CloseErr   error

	spec   cluster.Spec
	mu     sync.Mutex
	closed bool
}

// Spec implements cluster.Cluster.
func (c *Cluster) Spec() cluster.Spec { return c.spec }

// Nodes implements cluster.Cluster.
func (c *Cluster) Nodes() []cluster.Node {
	var nodes []cluster.Node
	for _, n := range c.Members {
		nodes = append(nodes, n)
	}
	return nodes
}

// Collect implements cluster.Cluster.
func (c *Cluster) Collect(ctx context.Context, dir string) error {
	for _, n := range c.Members {
		d := filepath.Join(dir, string(n.id))
		err := errors.Join(ctx.Err(), os.MkdirAll(d, 0o755), os.WriteFile(filepath.Join(d, "daemon.log"), []byte("hello\n"),
			0o644))
		if err != nil {
			return err
		}
	}
	return c.CollectErr
}

// Close implements cluster.Cluster.
func (c *Cluster) Close(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, n := range c.Members {
		n.server.Close()
	}
	return errors.Join(ctx.Err(), c.CloseErr)
}

func (c *Cluster) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Node runs or does not, and answers health checks. Set its fields before the cluster is used.
type Node struct {
	Ready    bool // what it reports while it runs
	StartErr error
	KillErr  error
	Hangs    bool // SIGTERM does not end it; the time for a stop is over at once

	id     cluster.NodeID
	server *httptest.Server

	mu     sync.Mutex
	state  cluster.State
	leader string // of the stream ORDERS, as this node reports it; "" for a node without streams
	log    string
	ending cluster.Exit
	exits  []cluster.Exit
}

// Exit lets the daemon write some output and exit by itself.
func (n *Node) Exit(code int, output string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.log += output
	n.end(code)
}

func (n *Node) end(code int) {
	n.state = cluster.State{StartTime: n.state.StartTime, ExitCode: code}
	n.ending.At, n.ending.Code, n.ending.LogEnd = time.Now(), code, int64(len(n.log))
	if n.Hangs && n.ending.Stops > 0 {
		n.ending.At = n.ending.At.Add(check.StopLimit)
	}
	n.exits, n.ending = append(n.exits, n.ending), cluster.Exit{}
}

// Exits implements cluster.Watched.
func (n *Node) Exits(context.Context) ([]cluster.Exit, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.exits), nil
}

// ReportLeader makes a node run and report who leads the stream ORDERS.
func (n *Node) ReportLeader(leader string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.state.Running, n.leader = true, leader
}

// ServeHTTP answers health checks and nats-server's /jsz.
func (n *Node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	running, leader := n.state.Running, n.leader
	n.mu.Unlock()
	switch {
	case !running || r.URL.Path == "/ready" && !n.Ready:
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/jsz" && leader != "":
		_, _ = fmt.Fprintf(w, `{"account_details":[{"name":"BUS",`+
			`"stream_detail":[{"name":"ORDERS","cluster":{"leader":%q}}]}]}`, leader)
	case r.URL.Path == "/jsz":
		_, _ = io.WriteString(w, `{"meta_cluster":{"leader":"n1","cluster_size":3}}`)
	}
}

// ID implements cluster.Node.
func (n *Node) ID() cluster.NodeID { return n.id }

// Endpoints implements cluster.Node.
func (n *Node) Endpoints() cluster.Endpoints {
	u := n.server.URL
	return cluster.Endpoints{Client: "nats" + strings.TrimPrefix(u, "http"), Live: u + "/live", Ready: u + "/ready",
		Monitor: u}
}

// State implements cluster.Node.
func (n *Node) State(context.Context) (cluster.State, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state, nil
}

// Start implements cluster.Node.
func (n *Node) Start(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := errors.Join(ctx.Err(), n.StartErr); err != nil {
		return err
	}
	n.state = cluster.State{Running: true, PID: 2, StartTime: n.state.StartTime + 1}
	return nil
}

// Signal implements cluster.Node.
func (n *Node) Signal(_ context.Context, sig syscall.Signal) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.state.Running {
		return cluster.ErrNotRunning
	}
	if n.KillErr != nil {
		return n.KillErr
	}
	n.ending.Sent(sig, time.Now())
	if sig == syscall.SIGKILL || sig == syscall.SIGTERM && !n.Hangs {
		n.end(128 + int(sig))
	}
	return nil
}

// WaitExit implements cluster.Node.
func (n *Node) WaitExit(ctx context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Hangs && n.state.Running {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// Logs implements cluster.Node.
func (n *Node) Logs(context.Context) (io.ReadCloser, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return io.NopCloser(strings.NewReader(n.log)), nil
}

// Workload records what is done to it.
type Workload struct {
	Label    string
	SetupErr error
	RunErr   error
	DrainErr error

	mu    sync.Mutex
	calls []string
}

// Name implements workload.Workload.
func (w *Workload) Name() string { return w.Label }

// Setup implements workload.Workload.
func (w *Workload) Setup(context.Context, *workload.Env) error {
	w.record("setup")
	return w.SetupErr
}

// Run implements workload.Workload.
func (w *Workload) Run(ctx context.Context, _ *workload.Env) error {
	if w.RunErr != nil {
		return w.RunErr
	}
	<-ctx.Done()
	w.record("run")
	return nil
}

// Drain implements workload.Workload.
func (w *Workload) Drain(context.Context, *workload.Env) error {
	w.record("drain")
	return w.DrainErr
}

// Close implements workload.Workload.
func (w *Workload) Close() { w.record("close") }

func (w *Workload) record(call string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calls = append(w.calls, call)
}

// Was reports whether a method was called: "setup", "run", "drain" or "close".
func (w *Workload) Was(call string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.calls, call)
}
