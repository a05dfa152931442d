package process

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// links carries routes, gateways and leaf links, so that they can be cut without privileges. Each node
// reaches the others through proxies of its own, so that a proxy knows both ends of a connection.
//
//	n1 ──> n1's proxy for n2 ──> n2's port for their kind of link
//
// A cut holds data back until it is healed, as TCP does when packets are dropped. A cut in one direction also
// drops the acknowledgements for the other direction, so that direction stalls too, after [retransmitTimeout].
// Without that rule a leader that receives nothing would keep sending heartbeats to its followers, which cannot
// happen when a real network drops the packets of one direction.
//
// Clusters that are never partitioned have no proxies.
type links struct {
	nodes   []*node
	proxies map[direction]*net.TCPListener
	tasks   sync.WaitGroup
	open    context.Context // ends with the cluster
	end     context.CancelFunc

	mu      sync.Mutex
	cuts    map[cutID]*cut
	changed chan struct{} // closed when the cuts change, and replaced
}

// retransmitTimeout is how long TCP sends new data without receiving an acknowledgement. After that time it only
// retransmits. The value is Linux's minimum, which applies on a fast network.
const retransmitTimeout = 200 * time.Millisecond

// direction is that of traffic.
type direction struct{ from, to cluster.NodeID }

func (d direction) reverse() direction { return direction{d.to, d.from} }

type cutID struct {
	node  cluster.NodeID
	fault string
}

// cut stops what a node sends to its peers. A fault on a link has one cut at each end.
type cut struct {
	peers []string
	since time.Time
	held  uint64 // times that data had to wait
}

func newLinks(t cluster.Topology, nodes []*node, proxies bool) (*links, error) {
	l := &links{nodes: nodes, proxies: map[direction]*net.TCPListener{}, cuts: map[cutID]*cut{},
		changed: make(chan struct{})}
	l.open, l.end = context.WithCancel(context.Background())
	for _, from := range nodes {
		for _, to := range nodes {
			kind := t.Between(from.id, to.id)
			if kind == "" || !proxies {
				continue
			}
			p, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.ParseIP(loopback.Host)})
			if err != nil {
				l.close()
				return nil, fmt.Errorf("link %s with %s: %w", from.id, to.id, err)
			}
			l.closeAtEnd(p)
			d := direction{from.id, to.id}
			l.proxies[d] = p
			l.tasks.Go(func() {
				for {
					c, err := p.AcceptTCP()
					if err != nil {
						return // the proxy is closed
					}
					l.tasks.Go(func() { l.connect(c, d, to.ports.of(kind)) })
				}
			})
		}
	}
	return l, nil
}

// close ends all connections.
func (l *links) close() {
	l.end()
	l.tasks.Wait()
}

// closeAtEnd closes c when the cluster ends. The result closes it earlier.
func (l *links) closeAtEnd(c io.Closer) (now func()) {
	stop := context.AfterFunc(l.open, func() { _ = c.Close() })
	return func() {
		stop()
		_ = c.Close()
	}
}

var _ launch.Network = (*links)(nil)

func (l *links) ports(id cluster.NodeID) *ports {
	return &l.nodes[slices.IndexFunc(l.nodes, func(n *node) bool { return n.id == id })].ports
}

// Listen implements launch.Network.
func (l *links) Listen(id cluster.NodeID, kind cluster.Link) string { return l.ports(id).of(kind) }

// Dial implements launch.Network.
func (l *links) Dial(from, to cluster.NodeID, kind cluster.Link) string {
	if p := l.proxies[direction{from, to}]; p != nil {
		return p.Addr().String()
	}
	return l.Listen(to, kind)
}

// Advertise implements launch.Network. In a cluster with proxies nothing listens there, so that no
// node bypasses them.
func (l *links) Advertise(id cluster.NodeID, kind cluster.Link) string {
	if len(l.proxies) == 0 || kind == cluster.LinkClient {
		return l.Listen(id, kind)
	}
	return l.ports(id).unused.Addr
}

// connect carries a connection from its first packet to its end.
func (l *links) connect(c *net.TCPConn, d direction, target string) {
	back := d.reverse()
	defer l.closeAtEnd(c)()
	if !l.pass(d) || !l.pass(back) {
		return
	}
	conn, err := net.Dial("tcp4", target)
	if err != nil {
		_ = c.SetLinger(0) // refuses, as the node does
		return
	}
	peer := conn.(*net.TCPConn)
	defer l.closeAtEnd(peer)()
	var both sync.WaitGroup
	both.Go(func() { l.carry(peer, c, d) })
	both.Go(func() { l.carry(c, peer, back) })
	both.Wait()
}

// carry copies until one end closes.
func (l *links) carry(to, from *net.TCPConn, d direction) {
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if n > 0 && l.pass(d) {
			if _, werr := to.Write(b[:n]); werr != nil {
				err = werr
			}
		}
		if err != nil {
			l.pass(d)           // a FIN cannot cross a cut either
			_ = to.CloseWrite() // the end of the other direction ends the connection
			return
		}
	}
}

// pass waits while a cut holds the direction. It returns false when the cluster ends.
func (l *links) pass(d direction) bool {
	for {
		held, changed := l.hold(d, time.Now())
		if !held {
			return l.open.Err() == nil
		}
		select {
		case <-changed:
		case <-l.open.Done():
			return false
		}
	}
}

// hold reports whether data in the direction must wait, and counts that in each cut that is responsible. The
// channel is closed when the cuts change.
func (l *links) hold(d direction, now time.Time) (held bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, c := range l.cuts {
		drops := func(d direction) bool { return id.node == d.from && slices.Contains(c.peers, string(d.to)) }
		if drops(d) || drops(d.reverse()) && now.Sub(c.since) >= retransmitTimeout {
			held = true
			c.held++
		}
	}
	return held, l.changed
}

// set makes, replaces or (for nil) removes a cut.
func (l *links) set(id cutID, c *cut) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.cuts, id)
	if c != nil {
		l.cuts[id] = c
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// linkAgent is a node's fault agent. It can only cut links.
type linkAgent struct {
	*links
	node cluster.NodeID
}

var _ cluster.Agented = (*node)(nil)

// PeerAddr implements cluster.Agented. The links know the nodes by name.
func (n *node) PeerAddr() string { return string(n.id) }

// Call implements cluster.Agent.
func (a linkAgent) Call(ctx context.Context, method string, params, result any) error {
	switch p := params.(type) {
	case agent.NetworkFault:
		if len(a.proxies) == 0 {
			return unsupported("partitions unless the cluster's Spec.Partition is set")
		}
		if p.Action != agent.ActionDrop || len(p.Peers) == 0 {
			return unsupported("this network fault")
		}
		a.set(cutID{a.node, p.ID}, &cut{peers: p.Peers, since: time.Now()})
		return nil
	case agent.FaultID:
		if r, ok := result.(*agent.NetworkFaultState); ok {
			*r = a.state(p.ID)
			return nil
		}
		a.set(cutID{a.node, p.ID}, nil)
		return nil
	case agent.DialParams:
		r, ok := result.(*agent.DialResult)
		if !ok {
			break
		}
		var err error
		*r, err = a.dial(ctx, p)
		return err
	case agent.None:
		if method == agent.Renew.String() {
			return nil // the links end with the harness
		}
	}
	return unsupported(method)
}

func unsupported(what string) error {
	return agent.Unsupported("child processes cannot do %s; use containers", what)
}

func (a linkAgent) state(fault string) agent.NetworkFaultState {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := agent.NetworkFaultState{ID: fault}
	if c := a.cuts[cutID{a.node, fault}]; c != nil {
		s.Present, s.Via, s.Remaining = true, "proxy", agent.Lease.Seconds()
		s.DroppedOut, s.SinceMS = c.held, float64(time.Since(c.since).Microseconds())/1000
	}
	return s
}

// dial connects as the node does, and waits for an answer: the proxy accepts connections even where
// the link is cut.
func (a linkAgent) dial(ctx context.Context, p agent.DialParams) (r agent.DialResult, err error) {
	host, port, err := net.SplitHostPort(p.Address)
	to := slices.IndexFunc(a.nodes, func(n *node) bool { return string(n.id) == host })
	if err != nil || to < 0 {
		return r, agent.BadRequest("%q is not the port of a node", p.Address)
	}
	addr := a.nodes[to].ports.client.Addr
	proxy := a.proxies[direction{a.node, a.nodes[to].id}]
	if port != strconv.Itoa(cluster.LinkClient.Port()) && proxy != nil {
		addr = proxy.Addr().String()
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(cmp.Or(p.TimeoutMS, 1000))*time.Millisecond)
	defer cancel()
	began := time.Now()
	err = answered(ctx, addr, a.nodes[to].cluster.spec.PlainText)
	r.TookMS = float64(time.Since(began).Microseconds()) / 1000
	r.Connected, r.Answered = err == nil, !os.IsTimeout(err)
	r.Reset = r.Answered && !r.Connected
	if err != nil {
		r.Error = err.Error()
	}
	return r, nil
}

// answered connects and reads a byte: the server's greeting. With TLS the server waits for a
// handshake, so it is made to complain.
func answered(ctx context.Context, addr string, plain bool) error {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp4", addr)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // nothing more is sent
	deadline, _ := ctx.Deadline()
	if err := c.SetDeadline(deadline); err != nil {
		return err
	}
	if !plain {
		if _, err := c.Write([]byte("PING\r\n")); err != nil {
			return err
		}
	}
	_, err = c.Read(make([]byte, 1))
	return err
}
