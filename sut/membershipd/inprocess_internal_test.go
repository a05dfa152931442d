package membershipd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const settlePoll = 20 * time.Millisecond

// inProcess is a cluster of three daemons in the test's process. Tests cannot kill them, but can
// inspect them.
type inProcess struct {
	t      testing.TB
	dir    string
	confs  []Config
	logs   lockedBuffer
	nodes  [3]*testNode
	stops  [3]func()
	admin  nkeys.KeyPair
	clock  [3]atomic.Int64 // how far each node's clock is ahead, for package clock only
	left   [3]atomic.Bool  // whether the node stopped because of its clock, or of damage
	rotten atomic.Bool     // a node may also leave because its scrub has found damage

	prepare func(*testNode) // changes a node before it runs; may be nil
}

// testNode is a daemon with the parts of its first run.
type testNode struct {
	*node
	Run    func(context.Context) error
	Reload func()
}

func newTestNode(cfg Config) (*testNode, error) {
	d, err := New(cfg)
	if err != nil {
		return nil, err
	}
	return &testNode{d.node, d.Run, d.Reload}, nil
}

func (n *testNode) status() health.Status { return n.reporter.status() }

// lockedBuffer collects the logs of several daemons.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

// matches reports whether the logs have a match of the regular expression.
func (l *lockedBuffer) matches(pattern string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return regexp.MustCompile(pattern).Match(l.b.Bytes())
}

func (l *lockedBuffer) tail() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := strings.Split(l.b.String(), "\n")
	return strings.Join(lines[max(0, len(lines)-80):], "\n")
}

func userKey(t testing.TB) (nkeys.KeyPair, string) {
	t.Helper()
	kp, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	pub, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return kp, pub
}

func putFile(t testing.TB, path, content string, mode os.FileMode) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	return path
}

func newInProcess(t testing.TB, change func(*Config)) *inProcess {
	t.Helper()
	c := &inProcess{t: t, dir: t.TempDir()}
	var admin string
	c.admin, admin = userKey(t)
	keys := putFile(t, filepath.Join(c.dir, "keys"), admin+" admin\n", 0o644)
	pass := putFile(t, filepath.Join(c.dir, "pass"), "secret\n", 0o600)
	var addrs []string
	for range 9 {
		p, err := loopback.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = p.Release() })
		addrs = append(addrs, p.Addr)
	}
	logs := &c.logs
	for i := range 3 {
		m := DefaultConfig()
		m.Name, m.DataDir = fmt.Sprintf("n%d", i+1), filepath.Join(c.dir, fmt.Sprintf("n%d", i+1))
		m.Routes, m.ClusterListen = addrs[:3], addrs[i]
		m.ClientListen, m.HTTPListen = addrs[3+i], addrs[6+i]
		m.ClusterPassFile, m.StaticKeysFile, m.LameDuck = pass, keys, 0
		m.Log = slog.New(slog.NewTextHandler(logs, nil))
		if change != nil {
			change(&m)
		}
		c.confs = append(c.confs, m)
	}
	t.Cleanup(func() {
		failed, tail := t.Failed(), logs.tail() // the lines of the shutdown would displace those of the failure
		for i := range c.nodes {
			c.stop(i)
		}
		if !failed {
			tail = logs.tail()
		}
		if t.Failed() {
			t.Logf("the daemons' logs:\n%s", tail)
		}
	})
	return c
}

// start runs a node until stop.
func (c *inProcess) start(i int) {
	c.t.Helper()
	d, err := newTestNode(c.confs[i])
	if err != nil {
		c.t.Fatal(err)
	}
	if c.prepare != nil {
		c.prepare(d)
	}
	c.left[i].Store(false)
	d.store.now = func() time.Time { return time.Now().Add(time.Duration(c.clock[i].Load())) }
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := d.Run(ctx)
		c.left[i].Store(errors.Is(err, clock.ErrWrong) || c.rotten.Load() && errors.Is(err, errScrubRestart))
		if err != nil && !errors.Is(err, ErrConfig) && !c.left[i].Load() {
			c.t.Errorf("%s ended: %v", c.confs[i].Name, err)
		}
	}()
	// Tests read the status directly. Like /statusz, they must not do so before Run has set the node up.
	untilTrue(c.t, "the node has a status, or has ended", func() bool {
		select {
		case <-done:
			return true
		default:
			return !d.evaluator.View().At.IsZero()
		}
	})
	c.nodes[i] = d
	c.stops[i] = func() {
		cancel()
		<-done
		if !d.sup.StoppedCleanly() {
			awaitUnlocked(c.confs[i].DataDir)
		}
	}
}

// awaitUnlocked waits for the tasks that have outlasted a node's shutdown, as can happen on a starved machine. They
// hold the lock of the data directory. A real daemon's exit would end them, but here they would fail the next start.
func awaitUnlocked(dataDir string) {
	servertest.Eventually(func() bool {
		release, err := lockDataDir(dataDir)
		return err == nil && release() == nil
	})
}

func (c *inProcess) stop(i int) {
	if c.stops[i] != nil {
		c.stops[i]()
		c.stops[i], c.nodes[i] = nil, nil
	}
}

func (c *inProcess) startAll() {
	c.t.Helper()
	for i := range c.nodes {
		c.start(i)
	}
	// Two nodes that dial each other at once may both close the route, and are ready through the third.
	for _, node := range c.nodes {
		untilTrue(c.t, "each node can place streams on all others", func() bool {
			s := node.evaluator.View()
			return s.Ready && len(s.Peers) == len(c.nodes)-1 &&
				!slices.ContainsFunc(s.Peers, func(p health.Peer) bool { return !fullyLinked(node, p) })
		})
	}
}

// ready waits until the nodes are ready and can place streams on the nodes that they are connected
// to.
func (c *inProcess) ready(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		untilTrue(c.t, c.confs[i].Name+" is ready", func() bool {
			s := c.nodes[i].evaluator.View()
			return s.Ready && !slices.ContainsFunc(s.Peers, func(p health.Peer) bool {
				return p.Connected && !fullyLinked(c.nodes[i], p)
			})
		})
	}
}

// fullyLinked reports whether a ready node can place streams on a peer, and has all routes to it. The route of the
// system account is enough for the first. Each other account reaches the peer only through its own route of the pool.
// The first of those makes the server forget the peer's statistics, and the status may be older than that.
func fullyLinked(node *testNode, p health.Peer) bool {
	running := node.running.Load()
	if running == nil || !p.Placeable {
		return false
	}
	routes := slices.DeleteFunc(streams.Routes(running.server.NATS), func(r *server.RouteInfo) bool {
		return r.RemoteName != p.Name
	})
	return len(routes) > server.DEFAULT_ROUTE_POOL_SIZE &&
		running.peerStats.Reported(p.Name, streams.NewestRoutes(routes)[p.Name].Rid)
}

// untilTrue waits for a condition.
var untilTrue = servertest.WaitUntil

func (c *inProcess) url(i int) string { return "nats://" + c.confs[i].ClientListen }

// api connects to the control API at these nodes.
func (c *inProcess) api(key nkeys.KeyPair, nodes ...int) *control.Client {
	c.t.Helper()
	var urls []string
	for _, i := range nodes {
		urls = append(urls, c.url(i))
	}
	return DialControl(c.t, key, urls)
}

// DialControl connects to the control API until the test ends. It is exported for package membershipd_test.
func DialControl(t testing.TB, key nkeys.KeyPair, urls []string) (conn *control.Client) {
	t.Helper()
	// By default, the client leaves a node that is silent for seconds. Its limit for a login is fixed.
	patient := []nats.Option{nats.PingInterval(servertest.WaitTimeout), nats.FlusherTimeout(servertest.WaitTimeout)}
	untilTrue(t, "a node answers the login", func() bool {
		var err error
		conn, err = control.Dial(context.Background(), client.Options{Servers: urls, Key: key, NATS: patient})
		if late, ok := errors.AsType[net.Error](err); ok && late.Timeout() {
			return false
		}
		if err != nil {
			t.Fatal(err)
		}
		return true
	})
	t.Cleanup(conn.Close)
	return conn
}

// login opens a user's connection without reconnects.
func (c *inProcess) login(key nkeys.KeyPair, i int, opts ...nats.Option) (*nats.Conn, error) {
	c.t.Helper()
	pub, err := key.PublicKey()
	if err != nil {
		c.t.Fatal(err)
	}
	nc, err := servertest.Dial(c.url(i), append([]nats.Option{nats.Nkey(pub, key.Sign), nats.NoReconnect(),
		nats.IgnoreDiscoveredServers(),
		nats.CustomInboxPrefix("_INBOX_" + pub), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})},
		opts...)...)
	if err == nil {
		c.t.Cleanup(nc.Close)
	}
	return nc, err
}

func wantControl(t testing.TB, err error, want control.Code) {
	t.Helper()
	var e *control.Error
	if !errors.As(err, &e) || e.Code != want {
		t.Errorf("got %v, want the code %s", err, want)
	}
}
