// Package natstest tests programs that use NATS on a cluster that breaks.
//
//	c := natstest.Start(t, natstest.Options{}) // three nats-servers, without Docker
//	shop := NewShop(t, c.JetStream())          // your program
//	shop.Order(100)
//	c.Kill(c.Leader("ORDERS"))
//	shop.Order(100)
//	c.Verify() // no acknowledged order is lost
//
// The servers are child processes on 127.0.0.1. They need neither Docker nor privileges, and end
// with the test. The first test of a release builds it, which takes a minute or two. A server that
// panics, or exits without a fault that explains it, fails the test.
//
// A proxy records what the program sends and receives, so the program needs no change. The proxy also
// aims faults at single messages: see [Cluster.DropPublishAck], [Cluster.CrashAtEveryPoint] and
// [Cluster.Follows].
//
// [Simulate] runs the same test many times on simulated machines, and repeats a failure exactly.
//
// Methods of [Cluster] fail the test when they cannot do their work. Call them from its goroutine.
package natstest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

const (
	// A replica of a work queue or an interest stream that has missed acks removes their messages only
	// in a periodic check, up to 150 s later.
	convergeWithin = 4 * time.Minute
	lastLines      = 10 // of a server's warnings and errors that a failed test shows
)

// Options of a cluster. The zero value is three nodes of a recent release, with its defaults.
type Options struct {
	// Server is a release ("v2.10.22"), a commit, a nats-server program, or a folder with its source.
	Server string
	Nodes  int // 0 means 3
	// Config is the path of your own configuration of nats-server. The cluster has its own addresses,
	// routes and stores, and no TLS. It connects to nothing else.
	Config string
	// SystemUser adds a user of the system account, for actions such as a step-down of the meta leader.
	// A server without users then refuses clients that send a login.
	SystemUser bool
	// Seeds is how many runs [Simulate] makes; 0 means 20. The variable NATSTEST_SEEDS overrides it.
	Seeds int
	// Patience is how long [Cluster.Verify] waits for retries, consumers and copies; 0 means a minute.
	Patience time.Duration
}

// Cluster is a running cluster of nats-server.
type Cluster struct {
	t       testing.TB
	run     *engine.Run
	cluster cluster.Cluster
	env     *workload.Env
	active  []string // the labels of the faults in force
	steps   int

	program  programState
	patience time.Duration
}

// Start starts a cluster and waits until it serves. It ends with the test.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	if runtime.GOOS == program.Simulated {
		t.Fatal("a test that calls Simulate cannot call Start: use the cluster that its body gets")
	}
	server, config, err := o.resolve(t.Context(), program.Options{Log: os.Stderr})
	if err != nil {
		t.Fatalf("start a cluster: %v", err)
	}
	return start(t, o, config, engine.Settings{Backend: process.New(process.Options{}), Build: server})
}

// resolve reads the configuration, and builds the server.
func (o Options) resolve(ctx context.Context, build program.Options) (
	server cluster.Build, config *cluster.ServerConfig, err error) {
	config = &cluster.ServerConfig{Settings: cluster.Settings{}, Open: true}
	if o.Config != "" {
		if config, err = o.readConfig(ctx); err != nil {
			return server, nil, err
		}
	}
	server, err = program.Server(ctx, cmp.Or(o.Server, program.LatestServer), build)
	return server, config, err
}

// readConfig says what differs from the file, and refuses one that the server refuses.
func (o Options) readConfig(ctx context.Context) (*cluster.ServerConfig, error) {
	server := cmp.Or(o.Server, program.LatestServer)
	config, notes, err := natsconf.Source{File: o.Config, Server: server}.Read()
	if err != nil {
		return nil, err
	}
	for _, note := range notes {
		_, _ = fmt.Fprintf(os.Stderr, "natstest: %s: %s\n", o.Config, note)
	}
	config.Resolver = nil // the accounts stay in a memory resolver
	return config, launch.AskServers(ctx, cluster.Spec{Config: config, Topology: o.topology()}, server, os.Stderr)
}

func (o Options) topology() cluster.Topology {
	if o.Nodes == 0 {
		return cluster.Topology{} // the default
	}
	return cluster.Single(o.Nodes, 0)
}

func start(t testing.TB, o Options, config *cluster.ServerConfig, set engine.Settings) *Cluster {
	t.Helper()
	c := &Cluster{t: t, patience: o.Patience}
	t.Cleanup(func() { c.check("end the servers", set.Backend.Close()) })
	if err := c.create(o, config, set); err != nil {
		t.Fatalf("start a cluster: %v", err)
	}
	c.play(engine.StartAll())
	c.wait()
	return c
}

func (c *Cluster) create(o Options, config *cluster.ServerConfig, set engine.Settings) (err error) {
	s := engine.Scenario{Name: "natstest", Topology: o.topology(), Needs: []cluster.Capability{cluster.CapPartition},
		Cluster: engine.Cluster{Config: config, PowerFS: runtime.GOOS == program.Simulated}}
	if o.SystemUser {
		if s.Cluster.Config.Token != "" {
			return errors.New("a server with a token has no users, so Options.SystemUser cannot be set")
		}
		s.Cluster.Accounts = []string{workload.SystemAccount}
	}
	set.RunID, set.PlainText = s.Name, true
	if c.run, err = engine.Begin(c.t.Context(), s, set); err != nil {
		return err
	}
	c.cluster, c.env = c.run.Cluster, c.run.Env
	c.t.Cleanup(c.close)
	return c.startTap()
}

func (c *Cluster) play(steps ...engine.Step) {
	c.t.Helper()
	if err := c.run.Play(c.t.Context(), steps...); err != nil {
		c.t.Fatal(err)
	}
}

// checkExits fails the test if a server has ended that the test did not end.
func (c *Cluster) checkExits(ctx context.Context) {
	c.check("read the exits of the servers", c.run.End(ctx))
	c.env.Recorder.Last(func(h *history.History) {
		if r := check.Judge(check.Exits{}, h); r.Verdict != check.Pass {
			c.t.Error(r.Reason)
		}
	})
}

// close removes the cluster. A failed test shows what the servers have complained about.
func (c *Cluster) close() {
	ctx := context.Background() // that of the test has ended
	c.checkExits(ctx)
	if c.t.Failed() {
		c.check("keep the servers' logs", c.cluster.Collect(ctx, c.t.ArtifactDir()))
		for _, n := range c.cluster.Nodes() {
			c.t.Logf("%s, last warnings and errors ('go test -artifacts' keeps the whole log):\n%s", n.ID(), complaints(ctx, n))
		}
	}
	c.check("remove the cluster", c.cluster.Close(ctx))
}

var complaint = regexp.MustCompile(`\[(WRN|ERR|FTL)\]`)

func complaints(ctx context.Context, n cluster.Node) string {
	b, err := cluster.ReadLog(ctx, n)
	if err != nil {
		return err.Error()
	}
	var lines []string
	for line := range bytes.Lines(b) {
		if complaint.Match(line) && !bytes.Contains(line, []byte("Healthcheck failed")) { // this package asks often
			lines = append(lines, string(line))
		}
	}
	return strings.Join(lines[max(0, len(lines)-lastLines):], "")
}

func (c *Cluster) check(doing string, err error) {
	if err != nil {
		c.t.Errorf("%s: %v", doing, err)
	}
}

// Leader returns the node that leads a stream, as soon as there is one.
func (c *Cluster) Leader(stream string) cluster.NodeID {
	c.t.Helper()
	ids, err := faults.Leader(c.env.Group(stream)).Pick(c.t.Context(), c.cluster, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	return ids[0]
}

func (c *Cluster) wait() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), convergeWithin)
	defer cancel()
	if p := observe.WaitConverged(ctx, c.cluster, observe.Want{}); !p.OK {
		c.t.Fatalf("the cluster has not converged after %v: %s", convergeWithin, p.Why)
	}
	var g workload.Group // a client at each node
	defer g.Close()
	err := g.Connect(ctx, c.env, "probe", len(c.cluster.Nodes()))
	if err == nil && len(g.Members) > 1 {
		awaitPools(ctx, c.cluster.Nodes())
		err = errors.Join(awaitRoutes(ctx, g.Members), awaitPlacement(ctx, g.Members[0].JS, len(g.Members)))
	}
	if err != nil {
		c.t.Fatalf("the cluster is healthy, but does not serve: %v", err)
	}
}

// awaitPools waits a moment for the whole pool of routes between each two nodes, with that of the system
// account. Without that one, an answer of the JetStream API may be lost.
func awaitPools(ctx context.Context, nodes []cluster.Node) {
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	for _, n := range nodes {
		await.Until(ctx, receivePoll, func() bool {
			var z struct {
				Routes  int
				Cluster struct {
					PoolSize int `json:"pool_size"`
				}
			}
			return observe.GetJSON(ctx, n.Endpoints().Monitor+"/varz", &z) == nil &&
				z.Routes >= (len(nodes)-1)*(z.Cluster.PoolSize+1)
		})
	}
}

// awaitRoutes sends a request between each two clients. JetStream can be healthy a second before all
// routes are up. Answers are lost until then.
func awaitRoutes(ctx context.Context, clients []*workload.Client) error {
	answer := func(m *nats.Msg) { _ = m.Respond(nil) } // the request is repeated
	for i, to := range clients {
		inbox := nats.NewInbox()
		if _, err := to.JS.Conn().Subscribe(inbox, answer); err != nil {
			return err
		}
		for _, from := range clients[:i] {
			if err := pace.Until(ctx, convergeWithin, receivePoll, func(context.Context) error {
				_, err := from.JS.Conn().Request(inbox, nil, time.Second)
				return err
			}); err != nil {
				return fmt.Errorf("send a request from node to node: %w", err)
			}
		}
	}
	return nil
}

// awaitPlacement creates a stream and deletes it. After a route has come up, nats-server takes that peer
// for offline for up to ten seconds. Other refusals are up to the configuration.
func awaitPlacement(ctx context.Context, js jetstream.JetStream, nodes int) error {
	const name, maxReplicas = "NATSTEST_PROBE", 5
	return pace.Until(ctx, convergeWithin, receivePoll, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, workload.APITimeout)
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: min(nodes, maxReplicas)})
		if err == nil {
			return js.DeleteStream(ctx, name)
		}
		if refusal, ok := errors.AsType[*jetstream.APIError](err); ok && !strings.Contains(refusal.Description, "offline") {
			return nil
		}
		return err
	})
}
