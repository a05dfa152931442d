package workload

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

// Time limits of every connection. Package client has those of failover.
const (
	APITimeout     = 2 * time.Second // one JetStream API request that is not a recorded operation
	connectWait    = 5 * time.Second // for the first connection; then the client goes on trying in the background
	opTimeout      = 2 * time.Second // of a recorded operation
	reconnectEvery = 20 * time.Millisecond
)

// ErrNotSetUp means that Setup was not called.
var ErrNotSetUp = errors.New("the workload has not been set up")

// Client is a recording client with a connection of its own.
type Client struct {
	Name string
	JS   jetstream.JetStream
	Runs int // how often its workload was started; it changes only while the workload rests

	env   *Env
	nc    *nats.Conn
	first chan struct{} // closed at the first connection
	once  sync.Once
	// repeats makes a publish or a get one call of package client, which may send it several times.
	repeats bool
	noRetry bool // a stock client does without the retries of nats.go
	calls   callTracker
	// failingSince is the time in the history since which the publishes of [Streams] have failed, or 0.
	failingSince atomic.Int64

	mu        sync.Mutex
	node      string             // the node that it is connected to; "" for none
	connected context.Context    // ends with the present connection
	lost      context.CancelFunc // ends connected
}

// Connect creates the i-th client of a workload. It starts at node i of [Env.Nodes], modulo their
// number, and fails over in order. A cluster that cannot be reached is no error: the client keeps
// trying, and its operations fail.
func (e *Env) Connect(ctx context.Context, name string, i int) (*Client, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	c := &Client{Name: name, env: e, first: make(chan struct{})}
	c.connected, c.lost = context.WithCancel(context.Background())
	servers := e.serverURLs(i)
	if len(servers) == 0 {
		return nil, fmt.Errorf("connect %s: no member of the cluster is in %q", name, cmp.Or(e.scope.At, e.scope.Domain))
	}
	key, login, err := e.login()
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	timeout := APITimeout
	if e.stock {
		timeout = stockTimeout
		c.nc, err = e.dialStock(name, servers, c.handlers()...)
	} else {
		c.nc, err = unibus.Connect(ctx, unibus.Options{
			Servers: servers, InOrder: true, Key: key, Authorities: authorities(e.Cluster, e.userConfig()),
			Name: name, Background: true, NATS: append(c.handlers(), login...),
		})
	}
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	if c.JS, err = jetstream.NewWithAPIPrefix(c.nc, c.api(""), jetstream.WithDefaultTimeout(timeout)); err != nil {
		c.nc.Close()
		return nil, fmt.Errorf("connect %s: %w", name, err)
	}
	root := e.root()
	root.mu.Lock()
	root.clients = append(root.clients, c)
	root.mu.Unlock()
	return c, nil
}

// api returns a subject of the JetStream API in the client's domain, given "STREAM.INFO.ORDERS".
func (c *Client) api(subject string) string {
	if d := c.env.scope.Domain; d != "" {
		return "$JS." + d + ".API." + subject
	}
	return jetstream.DefaultAPIPrefix + subject
}

// openClients lists those of all scopes.
func (e *Env) openClients() []*Client {
	e = e.root()
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(e.clients), func(c *Client) bool { return c.nc.IsClosed() })
}

// With calls f with a client that exists for this call only.
func (e *Env) With(ctx context.Context, label string, f func(c *Client) error) error {
	c, err := e.Connect(ctx, e.Label(label), 0)
	if err != nil {
		return err
	}
	defer c.Close()
	waitConnected(ctx, c)
	return f(c)
}

// waitConnected waits for the clients' first connections, but not longer than connectWait.
func waitConnected(ctx context.Context, clients ...*Client) {
	ctx, cancel := context.WithTimeout(ctx, connectWait)
	defer cancel()
	for _, c := range clients {
		select {
		case <-c.first:
		case <-ctx.Done():
			c.env.Logger().Info("client is not connected yet", "client", c.Name)
		}
	}
}

// Reconnect makes every open client connect again, and waits for them until ctx ends. It returns
// their number, and the names of those without a connection.
func (e *Env) Reconnect(ctx context.Context) (asked int, stranded []string, err error) {
	all := e.openClients()
	before := make([]uint64, len(all))
	for i, c := range all {
		before[i] = c.nc.Stats().Reconnects
		if err := c.nc.ForceReconnect(); err != nil {
			return 0, nil, fmt.Errorf("reconnect %s: %w", c.Name, err)
		}
	}
	for {
		stranded = nil
		for i, c := range all {
			if c.nc.Stats().Reconnects == before[i] || !c.nc.IsConnected() {
				stranded = append(stranded, c.Name)
			}
		}
		if len(stranded) == 0 || !await.Sleep(ctx, reconnectEvery) {
			return len(all), stranded, nil
		}
	}
}

// Authorities returns what clients trust, or nil for a cluster without TLS. It is read for every
// new connection: a scenario may change it.
func Authorities(c cluster.Cluster) func() (*x509.CertPool, error) {
	return authorities(c, c.Spec().Config)
}

func authorities(c cluster.Cluster, cfg *cluster.ServerConfig) func() (*x509.CertPool, error) {
	s, ok := c.(cluster.Secured)
	if !ok || len(s.Trust().ClientRoots) == 0 || cfg != nil && cfg.Settings["tls"] == nil {
		return nil
	}
	return func() (*x509.CertPool, error) { return pki.Pool(s.Trust().ClientRoots) }
}

func (c *Client) handlers() []nats.Option {
	return []nats.Option{
		nats.ConnectHandler(func(nc *nats.Conn) { c.onConnect(nc, "connected") }),
		nats.ReconnectHandler(func(nc *nats.Conn) { c.onConnect(nc, "reconnected") }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { c.onDisconnect("disconnected", err) }),
		nats.ClosedHandler(func(nc *nats.Conn) { c.onDisconnect("closed", nc.LastError()) }),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { c.recordCallResult(callConnect, "", err) }),
		nats.ErrorHandler(c.onError),
	}
}

func (c *Client) onConnect(nc *nats.Conn, state string) {
	node := nc.ConnectedServerName()
	c.mu.Lock()
	c.node = node
	c.mu.Unlock()
	c.env.Recorder.Conn(history.Conn{Client: c.Name, State: state, Node: node})
	c.recordCallResult(callConnect, "", nil)
	c.once.Do(func() { close(c.first) })
}

// onDisconnect ends the operations in flight: their answers would have come over the lost
// connection.
func (c *Client) onDisconnect(state string, err error) {
	c.mu.Lock()
	node := c.node
	c.node = ""
	c.lost()
	c.connected, c.lost = context.WithCancel(context.Background())
	c.mu.Unlock()
	rec := history.Conn{Client: c.Name, State: state, Node: node}
	if err != nil {
		rec.Err = Shorten(err.Error())
	}
	c.env.Recorder.Conn(rec)
}

// opContext is the context of one operation. It ends with the timeout, or with errDisconnected when
// the connection is lost. It does not end with ctx: operations in flight are recorded when a run
// ends. A stock client waits for its answer across a reconnect.
func (c *Client) opContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if c.env.stock {
		return context.WithTimeoutCause(context.WithoutCancel(ctx), max(timeout, stockTimeout), errTimeout)
	}
	ctx, release := c.whileConnected(context.WithoutCancel(ctx))
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errTimeout)
	return ctx, func() {
		cancel()
		release()
	}
}

// whileConnected returns a context that also ends, with errDisconnected, when the connection is
// lost.
func (c *Client) whileConnected(ctx context.Context) (context.Context, context.CancelFunc) {
	c.mu.Lock()
	connected := c.connected
	c.mu.Unlock()
	ctx, abort := context.WithCancelCause(ctx)
	detach := context.AfterFunc(connected, func() { abort(errDisconnected) })
	return ctx, func() {
		detach()
		abort(nil)
	}
}

// Do records one operation. f makes exactly one attempt, or several that take effect once at most.
func (c *Client) Do(ctx context.Context, op *history.Op, timeout time.Duration,
	f func(ctx context.Context) error) history.Outcome {
	op.Client, op.Node = c.Name, c.nc.ConnectedServerName()
	ctx, cancel := c.opContext(ctx, timeout)
	defer cancel()
	c.env.Recorder.Invoke(op)
	err := f(ctx)
	if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = context.Cause(ctx)
	}
	op.Outcome, op.Err = classify(op, err)
	c.recordOpResult(op, err)
	if errors.Is(err, ErrBadAnswer) || errors.Is(err, jetstream.ErrInvalidJSAck) {
		op.Answer = Shorten(err.Error())
	}
	if op.Outcome != history.OK {
		op.Seq, op.Dup = 0, false // an invalid answer proves nothing
	}
	c.env.Recorder.Complete(op)
	return op.Outcome
}

// Close ends the connection.
func (c *Client) Close() { c.nc.Close() }

// RandFor returns random numbers for one purpose, from the seed of the run.
func (c *Client) RandFor(purpose string) *rand.Rand {
	return rand.New(rand.NewPCG(c.env.Seed, Hash(purpose)))
}

// Group is the clients of one workload. Embedded in a workload it waits in Run, reads nothing back
// in Drain, and closes its clients.
type Group struct{ Members []*Client }

// Connect connects n clients called label-0, label-1 and so on, and waits a moment for their
// connections.
func (g *Group) Connect(ctx context.Context, e *Env, label string, n int) error {
	return g.connect(ctx, e, label, n, connectWait)
}

func (g *Group) connect(ctx context.Context, e *Env, label string, n int, wait time.Duration) error {
	label = e.Label(e.prefix + label)
	for i := range n {
		c, err := e.Connect(ctx, fmt.Sprintf("%s-%d", label, i), i)
		if err != nil {
			return err
		}
		g.Members = append(g.Members, c)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	waitConnected(ctx, g.Members...)
	return nil
}

// Run implements Workload.
func (g *Group) Run(ctx context.Context, _ *Env) error {
	<-ctx.Done()
	return nil
}

// Drain implements Workload.
func (g *Group) Drain(context.Context, *Env) error { return nil }

// Close implements Workload.
func (g *Group) Close() {
	for _, c := range g.Members {
		c.Close()
	}
}

// Each runs f for every client at the same time. It notes how many operations were skipped because
// too many were in flight.
func (g *Group) Each(ctx context.Context, e *Env, f func(c *Client, i int) (skipped int)) error {
	if len(g.Members) == 0 {
		return ErrNotSetUp
	}
	var wg sync.WaitGroup
	for i, c := range g.Members {
		c.Runs++
		wg.Go(func() {
			if n := f(c, i); n > 0 {
				e.note("skipped "+c.Name, "due times at which the client was still busy", map[string]any{"skipped": float64(n)})
			}
		})
	}
	wg.Wait()
	return nil
}

// runOpenLoop has every client start work(c, i, n) at a rate, also while earlier operations are in flight.
func (g *Group) runOpenLoop(ctx context.Context, e *Env, rate float64, work func(c *Client, i, n int)) error {
	return g.Each(ctx, e, func(c *Client, i int) int {
		return pace.Open(ctx, e.Pacer(rate), func(n int) { work(c, i, n) })
	})
}

// Connected returns a connected client if there is one, for requests that are not recorded.
func (g *Group) Connected() (*Client, error) {
	if len(g.Members) == 0 {
		return nil, ErrNotSetUp
	}
	return g.Members[max(0, slices.IndexFunc(g.Members, func(c *Client) bool { return c.nc.IsConnected() }))], nil
}
