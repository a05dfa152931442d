package failover_test

import (
	"context"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/inflight"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

//go:linkname minElectionTimeout github.com/nats-io/nats-server/v2/server.minElectionTimeout
var minElectionTimeout time.Duration

//go:linkname maxElectionTimeout github.com/nats-io/nats-server/v2/server.maxElectionTimeout
var maxElectionTimeout time.Duration

//go:linkname lostQuorumCheck github.com/nats-io/nats-server/v2/server.lostQuorumCheck
var lostQuorumCheck time.Duration

// TestMain stops nats-server's own timers. So no test needs to measure who has elected a leader.
func TestMain(m *testing.M) {
	minElectionTimeout, maxElectionTimeout, lostQuorumCheck = time.Hour, 2*time.Hour, time.Hour
	os.Exit(m.Run())
}

// cluster is nats-servers in this process, with a proxy in each route.
type cluster struct {
	t       *testing.T
	servers []*server.Server
	stop    []context.CancelFunc // make a node passive
	links   sync.Map             // [2]int -> linkState
}

type linkState int

const (
	open linkState = iota
	closed
	stalled
	slow // a third of a megabyte in a second
)

const accounts = `accounts { SYS: {users: [{user: SYS}]}, BUS: {jetstream: enabled, users: [{user: BUS}]} }
system_account: SYS`

func newCluster(t *testing.T, size int, changes ...func(*server.Options)) *cluster {
	t.Parallel()
	c := &cluster{t: t}
	unused, err := loopback.Reserve()
	c.check(err)
	t.Cleanup(func() { c.check(unused.Release()) })
	for i, o := range servertest.Cluster(t, size, accounts) {
		// The advertised port has no listener, so gossip finds no way around the proxies.
		o.Cluster.Advertise, o.Cluster.PoolSize = unused.Addr, 1
		for j, route := range o.Routes {
			route.Host = c.proxy(i, j, route.Host)
		}
		for _, change := range changes {
			change(o)
		}
		c.start(o)
	}
	return c
}

func (c *cluster) start(o *server.Options) {
	var tracker *inflight.Tracker
	srv := servertest.Start(c.t, o, func(srv *server.Server) error {
		events := seam.NewEvents(slog.New(slog.DiscardHandler))
		tracker = inflight.New(srv, events)
		return events.Attach(srv, false)
	})
	node := len(c.servers)
	c.servers, c.stop = append(c.servers, srv), append(c.stop, nil)
	c.activate(node, failover.MinLostTimeout)
	sys := c.connect(node, "SYS")
	var running sync.WaitGroup
	c.t.Cleanup(running.Wait)
	running.Go(func() {
		if err := tracker.Run(c.t.Context(), sys); err != nil {
			c.t.Error(err)
		}
	})
}

// activate runs the failover of a node.
func (c *cluster) activate(node int, after time.Duration) {
	srv, sys := c.servers[node], c.connect(node, "SYS")
	_, err := sys.Subscribe("beat", func(m *nats.Msg) { _ = m.Respond(nil) })
	c.check(err)
	ctx, stop := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := failover.Run(ctx, failover.Config{Server: srv, SysConn: sys, RouteChanged: tick.NewSignal(), After: after,
			Log:           slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("node", srv.Name()),
			SendHeartbeat: func(bool) { _ = sys.PublishRequest("beat", "beat", nil) }})
		if err != nil {
			c.t.Error(err)
		}
	})
	c.stop[node] = func() { stop(); running.Wait() }
	c.t.Cleanup(running.Wait)
}

func (c *cluster) connect(node int, account string) *nats.Conn {
	return servertest.Connect(c.t, c.servers[node], nats.UserInfo(account, ""))
}

func (c *cluster) proxy(from, to int, target string) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	c.check(err)
	c.t.Cleanup(func() { _ = l.Close() })
	is := func(s linkState) bool { now, _ := c.links.Load([2]int{from, to}); return now == s }
	forward := func(dst, src net.Conn) {
		defer dst.Close() //nolint:errcheck // ends the other direction
		for buf := make([]byte, 32<<10); ; {
			n, err := src.Read(buf)
			if err != nil || !await.Until(c.t.Context(), 20*time.Millisecond, func() bool { return !is(stalled) }) {
				return
			}
			if is(closed) {
				return
			}
			if is(slow) {
				await.Sleep(c.t.Context(), time.Duration(n)*3*time.Microsecond)
			}
			_, _ = dst.Write(buf[:n]) // the other direction notices an error
		}
	}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", target)
			if err != nil {
				_ = in.Close()
				continue
			}
			go forward(out, in)
			go forward(in, out)
		}
	}()
	return l.Addr().String()
}

// set changes the links between a node and some others.
func (c *cluster) set(s linkState, node int, others ...int) {
	for _, other := range others {
		c.links.Store([2]int{node, other}, s)
		c.links.Store([2]int{other, node}, s)
	}
}

func (c *cluster) except(nodes ...int) (others []int) {
	for i := range c.servers {
		if !slices.Contains(nodes, i) {
			others = append(others, i)
		}
	}
	return others
}

func (c *cluster) groups(node int) []server.RaftNode {
	raft := seam.RaftOf(c.servers[node])
	return raft.Groups()
}

// member returns a node's member of a stream's group.
func (c *cluster) member(stream string, node int) server.RaftNode {
	replica, _ := seam.FindStream(c.servers[node], "BUS", stream)
	return replica.Node()
}

// leaderOf waits until one of the nodes leads a stream.
func (c *cluster) leaderOf(stream string, nodes ...int) int {
	var i int
	c.until("the stream has a leader", func() bool {
		i = slices.IndexFunc(nodes, func(n int) bool { return c.servers[n].JetStreamIsStreamLeader("BUS", stream) })
		return i >= 0
	})
	return nodes[i]
}

func (c *cluster) until(what string, done func() bool) {
	c.t.Helper()
	servertest.WaitUntil(c.t, what, done)
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}
