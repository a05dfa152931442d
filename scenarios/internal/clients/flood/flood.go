// Package flood has clients that burden a server: thousands of idle connections, bad logins, and
// subscribers that do not read.
package flood

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
	"golang.org/x/sync/errgroup"
)

// Limits of the flood.
const (
	openParallel   = 32               // handshakes at once: more only wait for each other
	openTimeout    = 30 * time.Second // to be logged in: thousands of handshakes wait for two processors
	descriptorRest = 2000             // of the harness's own limit, for everything but idle connections
	loginTimeout   = 10 * time.Second // for a login to be answered; the server's own bound is 5 s
	loginSlots     = 3000             // logins in flight
	garbageBytes   = 64
	slowBuffer     = 4096    // bytes of receive buffer of a subscriber that does not read
	slowPayload    = 8 << 10 // bytes
	slowPause      = 10 * time.Millisecond
	drainTimeout   = 5 * time.Second // to read the buffered data of a closed connection
)

// MaxConnections is how many connections this process can open, by its limit on files.
func MaxConnections() int { return max(0, proc.FileLimit()-descriptorRest) }

// Idle is idle connections of the harness's user, spread over the nodes. They only answer PINGs.
type Idle struct {
	// Silent ones do not even log in. The server must close them.
	Silent bool
	Routes bool // silent ones at the port for other nodes

	mu    sync.Mutex
	conns []*wire.Conn
	lost  atomic.Int64 // ended before Close
	done  atomic.Bool
	wg    sync.WaitGroup
}

// Open adds n connections. If one fails it returns the first error, and the others stay open.
func (c *Idle) Open(ctx context.Context, e *workload.Env, n int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(openParallel)
	nodes := e.Cluster.Nodes()
	for i := range n {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error {
			conn, err := c.connect(ctx, e, nodes[i%len(nodes)])
			if err != nil {
				return fmt.Errorf("idle connection %d: %w", i+1, err)
			}
			c.add(conn)
			return nil
		})
	}
	return g.Wait()
}

func (c *Idle) connect(ctx context.Context, e *workload.Env, n cluster.Node) (*wire.Conn, error) {
	switch {
	case c.Routes:
		return wire.DialRoutes(ctx, n)
	case c.Silent:
		return wire.Dial(ctx, n, 0)
	}
	return login(ctx, e, e.Identity, n, "idle", 0)
}

func (c *Idle) add(conn *wire.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.conns = append(c.conns, conn)
	c.wg.Go(func() {
		answerPings(conn)
		if !c.done.Load() {
			c.lost.Add(1)
		}
	})
}

// Count returns how many connections were opened, and how many of them the server closed.
func (c *Idle) Count() (opened, lost int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.conns), int(c.lost.Load())
}

// Close closes all connections.
func (c *Idle) Close() {
	c.done.Store(true)
	c.mu.Lock()
	conns := c.conns
	c.conns = nil
	c.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close()
	}
	c.wg.Wait()
}

// Logins are attempts to log in without valid credentials.
type Logins struct {
	Rate float64 // a second
	// Good makes them use the harness's own key: a negative control, which must be accepted.
	Good bool

	Tried, Refused, Accepted, Unanswered atomic.Int64
}

// badLogins are the kinds of attempts, in turn.
var badLogins = []func(e *workload.Env, c *wire.Conn) error{
	unknownKey, forgedSignature, noCredentials, randomBytes, silence,
}

// Run makes attempts until ctx ends, and catches up if this machine is late. It returns when every
// attempt was answered or timed out.
func (in *Logins) Run(ctx context.Context, e *workload.Env) {
	slots := make(chan struct{}, loginSlots)
	nodes := e.Cluster.Nodes()
	var wg sync.WaitGroup
	defer wg.Wait()
	due := time.NewTimer(0)
	defer due.Stop()
	began := time.Now()
	for i := 0; ; i++ {
		due.Reset(time.Until(began.Add(time.Duration(float64(i) / in.Rate * float64(time.Second)))))
		select {
		case <-ctx.Done():
			return
		case <-due.C:
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		wg.Go(func() {
			in.try(ctx, e, nodes[i%len(nodes)], i/len(nodes))
			<-slots
		})
	}
}

// try makes one attempt and counts its result.
func (in *Logins) try(ctx context.Context, e *workload.Env, n cluster.Node, i int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loginTimeout)
	defer cancel()
	in.Tried.Add(1)
	attempt, encrypted := badLogins[i%len(badLogins)], i%len(badLogins) < 3 // the others come before TLS
	if in.Good {
		attempt, encrypted = goodKey, true
	}
	err := in.attempt(ctx, e, n, attempt, encrypted)
	switch {
	case err == nil:
		in.Accepted.Add(1)
	case refused(err):
		in.Refused.Add(1)
	default:
		in.Unanswered.Add(1)
		e.Logger().Debug("a login got no answer", "node", n.ID(), "err", err)
	}
}

func (in *Logins) attempt(ctx context.Context, e *workload.Env, n cluster.Node,
	f func(e *workload.Env, c *wire.Conn) error, encrypted bool) error {
	c, err := wire.Dial(ctx, n, 0)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // the answer has arrived, or will not
	if encrypted {
		if err := c.Encrypt(ctx, e); err != nil {
			return err
		}
	}
	return f(e, c)
}

// refused reports whether the server refused a login: it said so, or closed the connection.
func refused(err error) bool {
	for _, e := range []error{wire.ErrRefused, wire.ErrReported, io.EOF, syscall.EPIPE, syscall.ECONNRESET} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// unknownKey signs correctly with a key that the cluster does not know.
func unknownKey(_ *workload.Env, c *wire.Conn) error {
	id, err := workload.NewIdentity()
	if err != nil {
		return err
	}
	return signedLogin(c, id)
}

// goodKey signs with the harness's own key.
func goodKey(e *workload.Env, c *wire.Conn) error { return signedLogin(c, e.Identity) }

func signedLogin(c *wire.Conn, id workload.Identity) error {
	login, err := c.Sign(id)
	if err != nil {
		return err
	}
	return c.Login(login)
}

// forgedSignature names a known key and has a wrong signature.
func forgedSignature(e *workload.Env, c *wire.Conn) error {
	sig := make([]byte, 64)
	_, _ = rand.Read(sig) // never fails
	return c.Login(wire.Credentials{NKey: e.Identity.Public(), Signature: base64.RawURLEncoding.EncodeToString(sig)})
}

func noCredentials(_ *workload.Env, c *wire.Conn) error { return c.Login(wire.Credentials{}) }

func randomBytes(e *workload.Env, c *wire.Conn) error {
	b := make([]byte, garbageBytes)
	_, _ = rand.Read(b) // never fails
	if err := c.Send(string(b) + "\r\n"); err != nil {
		return err
	}
	return silence(e, c)
}

// silence sends nothing. The server must close the connection.
func silence(_ *workload.Env, c *wire.Conn) error {
	m, err := c.Next()
	if m.Kind == wire.Error {
		return fmt.Errorf("%w: %s", wire.ErrReported, m.Data)
	}
	return err
}

// login connects as a user, within a time limit.
func login(ctx context.Context, e *workload.Env, as workload.Identity, n cluster.Node, name string,
	receiveBuffer int) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	return wire.Connect(ctx, e, n, as, name, receiveBuffer)
}

// answerPings keeps a connection alive until it ends.
func answerPings(c *wire.Conn) {
	for {
		if _, err := c.Next(); err != nil {
			return
		}
	}
}

// SlowSubscribers receive a steady stream of messages and do not read them.
type SlowSubscribers struct {
	Count   int
	Reading bool // the negative control: these read, and must stay connected
	Subject string

	conns    []*wire.Conn
	stop     context.CancelFunc
	wg       sync.WaitGroup
	received atomic.Int64
	ended    atomic.Int64
}

// Start subscribes and publishes, over connections of its own.
func (s *SlowSubscribers) Start(ctx context.Context, e *workload.Env) error {
	nodes := e.Cluster.Nodes()
	for i := range s.Count {
		buffer := slowBuffer
		if s.Reading {
			buffer = 0
		}
		c, err := login(ctx, e, e.Identity, nodes[i%len(nodes)], "slow", buffer)
		if err != nil {
			return fmt.Errorf("slow subscriber %d: %w", i+1, err)
		}
		s.conns = append(s.conns, c)
		if _, err := fmt.Fprintf(c, "SUB %s 1\r\n", s.Subject); err != nil {
			return fmt.Errorf("slow subscriber %d: %w", i+1, err)
		}
		if s.Reading {
			s.wg.Go(func() { s.read(c) })
		}
	}
	pub, err := login(ctx, e, e.Identity, nodes[0], "flood", 0)
	if err != nil {
		return fmt.Errorf("publisher to slow subscribers: %w", err)
	}
	ctx, s.stop = context.WithCancel(context.WithoutCancel(ctx))
	s.wg.Go(func() { answerPings(pub) })
	s.wg.Go(func() { s.publish(ctx, pub) })
	return nil
}

// read counts the received bytes, and notices the end of the connection.
func (s *SlowSubscribers) read(c *wire.Conn) {
	buf := make([]byte, 64<<10)
	for {
		n, err := c.Read(buf)
		s.received.Add(int64(n))
		if err != nil {
			if !errors.Is(err, net.ErrClosed) {
				s.ended.Add(1)
			}
			return
		}
	}
}

// publish sends messages until ctx ends.
func (s *SlowSubscribers) publish(ctx context.Context, pub *wire.Conn) {
	defer func() { _ = pub.Close() }()
	message := append(fmt.Appendf(nil, "PUB %s %d\r\n", s.Subject, slowPayload), make([]byte, slowPayload)...)
	message = append(message, "\r\n"...)
	t := time.NewTicker(slowPause)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		if _, err := pub.Write(message); err != nil {
			return
		}
	}
}

// Stop stops publishing. It returns how many subscribers the server has disconnected, and how many
// bytes the reading ones received.
func (s *SlowSubscribers) Stop() (closed int, received int64) {
	if s.stop != nil {
		s.stop()
	}
	if s.Reading {
		closed, received = int(s.ended.Load()), s.received.Load()
	} else {
		closed = s.countClosed()
	}
	for _, c := range s.conns {
		_ = c.Close()
	}
	s.conns = nil
	s.wg.Wait()
	return closed, received
}

// countClosed counts the connections that end after their buffered data.
func (s *SlowSubscribers) countClosed() int {
	ended := make([]bool, len(s.conns))
	var wg sync.WaitGroup
	for i, c := range s.conns {
		wg.Go(func() {
			_ = c.SetReadDeadline(time.Now().Add(drainTimeout)) // a connection that takes no deadline has ended
			_, err := io.Copy(io.Discard, c.Conn)
			ended[i] = !errors.Is(err, os.ErrDeadlineExceeded)
		})
	}
	wg.Wait()
	return len(slices.DeleteFunc(ended, func(e bool) bool { return !e }))
}
