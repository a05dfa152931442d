package access

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
)

const stepTimeout = 2 * time.Second // to log in, and for a round trip

// connect logs in at one node.
func connect(ctx context.Context, e *workload.Env, n cluster.Node, key client.Signer, name string) (*wire.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return wire.Connect(ctx, e, n, key, name, 0)
}

// roundTrip sends data and waits for the PONG. refused is the node's report of a permissions
// violation; receive gets the messages that arrived.
func roundTrip(c *wire.Conn, s string, receive func(wire.Message)) (refused string, err error) {
	_ = c.SetDeadline(time.Now().Add(stepTimeout)) // fails only on a closed connection, which the next read reports
	if err := c.Send(s + "PING\r\n"); err != nil {
		return "", err
	}
	for {
		m, err := c.Next()
		switch {
		case err != nil:
			return refused, err
		case m.Kind == wire.Pong:
			return refused, nil
		case endsSubscription(m):
		case m.Kind == wire.Error && strings.HasPrefix(strings.ToLower(string(m.Data)), "permissions violation"):
			refused = string(m.Data)
		case m.Kind == wire.Error:
			return refused, fmt.Errorf("%w: %s", wire.ErrReported, m.Data)
		case receive != nil:
			receive(m)
		}
	}
}

// endsSubscription reports whether the node has ended a subscription because the user's rights have
// changed. That is no answer to what the user tries at the moment.
func endsSubscription(m wire.Message) bool {
	return m.Kind == wire.Error && strings.Contains(string(m.Data), " (sid ")
}

// receive reads until a message fits.
func receive(c *wire.Conn, within time.Duration, fits func(wire.Message) bool) (wire.Message, error) {
	_ = c.SetDeadline(time.Now().Add(within)) // fails only on a closed connection, which the next read reports
	for {
		m, err := c.Next()
		switch {
		case err != nil:
			return m, err
		case m.Kind == wire.Error && !endsSubscription(m):
			return m, fmt.Errorf("%w: %s", wire.ErrReported, m.Data)
		case m.Kind == wire.Delivered && fits(m):
			return m, nil
		}
	}
}

// witness is an administrator at one node. It sees what is published there, answers requests, and
// publishes messages for others.
type witness struct {
	env  *workload.Env
	node cluster.Node
	stop context.CancelFunc
	done chan struct{}

	mu   sync.Mutex
	conn *wire.Conn // nil while it is not connected and listening
	seen map[string]chan struct{}
}

// Subjects of the witness. All core messages of users are below witnessAll.
const (
	witnessAll   = "acl.>"
	witnessSvc   = "acl.svc."
	witnessInbox = "_INBOX_witness."
)

// newWitness creates a witness that lives until it is closed.
func newWitness(ctx context.Context, e *workload.Env, n cluster.Node) *witness {
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	v := &witness{env: e, node: n, stop: stop, done: make(chan struct{}), seen: map[string]chan struct{}{}}
	go v.run(ctx)
	return v
}

func (v *witness) run(ctx context.Context) {
	defer close(v.done)
	for ctx.Err() == nil {
		v.listen(ctx)
		await.Sleep(ctx, 100*time.Millisecond)
	}
}

// listen connects once, and serves until the connection ends.
func (v *witness) listen(ctx context.Context) {
	conn, err := connect(ctx, v.env, v.node, v.env.Identity, "witness")
	if err != nil {
		return
	}
	closeConn := func() { _ = conn.Close() }
	defer closeConn()
	defer context.AfterFunc(ctx, closeConn)()
	subscribe := "SUB " + witnessAll + " 1\r\nSUB " + witnessInbox + "* 2\r\n"
	if refused, err := roundTrip(conn, subscribe, nil); refused != "" || err != nil {
		return
	}
	_ = conn.SetDeadline(time.Time{}) // fails only on a closed connection, which the next read reports
	v.set(conn)
	defer v.set(nil)
	for {
		m, err := conn.Next()
		if err != nil {
			return
		}
		if m.Kind != wire.Delivered {
			continue
		}
		v.note(string(m.Data))
		v.note(m.Subject[strings.LastIndexByte(m.Subject, '.')+1:])
		if m.Reply != "" && strings.HasPrefix(m.Subject, witnessSvc) {
			if err := conn.Send(wire.Pub(m.Reply, "", "", m.Data)); err != nil {
				return
			}
		}
	}
}

func (v *witness) set(conn *wire.Conn) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.conn = conn
}

func (v *witness) note(id string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if ch := v.seen[id]; ch != nil {
		close(ch)
		delete(v.seen, id)
	}
}

// expect returns a channel that is closed when a message with this id arrives, and a function that
// cancels the wait. It returns false if the witness is disconnected.
func (v *witness) expect(id string) (<-chan struct{}, func(), bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	ch := make(chan struct{})
	v.seen[id] = ch
	return ch, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.seen, id)
	}, v.conn != nil
}

// publish sends a message from the same node. It returns false if the witness is disconnected.
func (v *witness) publish(subject, id string) bool {
	v.mu.Lock()
	conn := v.conn
	v.mu.Unlock()
	return conn != nil && conn.Send(wire.Pub(subject, "", "", []byte(id))) == nil
}

func (v *witness) up() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.conn != nil
}

func (v *witness) close() {
	v.stop()
	<-v.done
}
