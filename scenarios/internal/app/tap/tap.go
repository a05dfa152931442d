// Package tap stands between a user's application and the servers. It records what passes, and aims
// faults at single messages.
//
//	instance ──> one port for each node ──> conn ──> node
//	                                         │
//	                             aims <── sent, received ──> history.Traffic
//
// It ends TLS on both sides, and replaces the addresses that servers advertise. All else passes
// byte for byte, and a side that does not read holds the other one up. Payloads and logins are not
// recorded.
package tap

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/unibus/unibus/reports/history"
)

// Options are the settings of a [Tap]. Only the Recorder is required.
type Options struct {
	Recorder *history.Recorder
	Host     string         // to listen on; "" is 127.0.0.1
	Rules    []history.Rule // whose keys are recorded
	// TLS is for applications that begin a handshake. It has a certificate for Host, and the authorities
	// of the nodes.
	TLS *tls.Config

	Inspect Inspector
	Values  func(parts ...[]byte) []string // finds the unique values of requests in a message
	// TLSFirst lets them begin it before the INFO.
	TLSFirst bool

	Own      []tls.Certificate // of the user's servers
	OwnRoots *x509.CertPool    // their authorities
	Users    []User            // that the certificates of clients stand for; nil without verify_and_map
}

// Node is a server.
type Node struct {
	Name    string
	Addr    string // host:port for clients
	Monitor string // the base URL of its monitoring; "" for none
}

// Tap records the instances of one run. Its methods, and those of its instances, are safe for
// concurrent use.
type Tap struct {
	opts    Options
	keys    []key
	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex // also of the instances and their connections
	instances []*Instance
	aims      []*aim
	room      int               // for records of messages; -1 once the history says that it is full
	streams   map[string]string // that have acknowledged a publish, by the family of its subject
	published map[content]bool  // whether it is unknown what became of an attempt
	seen      map[object]sighting
	origins   map[place]place // of the messages that a source has copied
}

// content identifies what a message says.
type content struct {
	subject string
	digest  uint64
}

func contentOf(x *history.Traffic) content { return content{x.Subject, x.Digest} }

// New returns a tap without instances. Its error is a mistake in a rule.
func New(opts Options) (*Tap, error) {
	keys, err := keysOf(opts.Rules)
	if err != nil {
		return nil, err
	}
	opts.Host = cmp.Or(opts.Host, "127.0.0.1")
	t := &Tap{opts: opts, keys: keys, room: history.MaxTraffic, streams: map[string]string{},
		published: map[content]bool{}, seen: map[object]sighting{}, origins: map[place]place{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// Close ends all connections.
func (t *Tap) Close() {
	t.mu.Lock()
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}

// Flush records the publishes that still wait for an answer.
func (t *Tap) Flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, in := range t.instances {
		open := slices.Concat(slices.Collect(maps.Values(in.awaited))...)
		slices.SortFunc(open, func(a, b *history.Traffic) int {
			return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Digest, b.Digest))
		})
		for _, x := range open {
			t.complete(x)
		}
		clear(in.awaited)
	}
}

// reserve takes the room for one record. The lock is held.
func (t *Tap) reserve() bool {
	if t.room == 0 {
		t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppFull})
	}
	t.room = max(t.room-1, -1)
	return t.room >= 0
}

// complete records a publish whose room is reserved, or a removal without an answer. The lock is held.
func (t *Tap) complete(x *history.Traffic) {
	if x.Change != nil {
		t.endRemoval(x, false)
	}
	if x.Kind == history.AppPublish {
		t.published[contentOf(x)] = t.published[contentOf(x)] || x.Outcome != history.OK
		t.opts.Recorder.Traffic(*x)
	}
}

// Instance is the way of one process to the cluster. It keeps its ports when the process restarts.
type Instance struct {
	Name string

	tap   *Tap
	nodes func() []Node
	fixed bool // see [Tap.InstanceAt]

	ports    map[string]string // host:port, by node
	conns    []*conn
	dialled  int
	refusals []string // the faults that keep it from connecting
	activity Activity
	used     map[lane]int64            // when it last did
	struck   map[lane]*history.Traffic // the last publish that a fault hit

	// Inboxes outlive connections.
	awaited  map[string][]*history.Traffic // its requests, by their reply subjects
	owed     map[string]*history.Traffic   // requests to it
	inboxes  map[string]*inbox             // by the subjects of its subscriptions
	fetching map[lane]bool                 // the consumers that it reads with one subscription for each pull
}

// Activity counts what an instance has done.
type Activity struct {
	Open           int  // connections, now
	Listens        bool // now, to more than the answers to its requests
	Logins         int
	Sent, Received int    // without pulls, status messages and the management of streams
	Ended          string // why the last connection or attempt ended
	Distrusts      bool   // a handshake of TLS has failed
}

// Instance opens a port for each node. The nodes may change during the run.
func (t *Tap) Instance(name string, nodes func() []Node) (*Instance, error) {
	in := t.InstanceAt(name, nodes, map[string]string{})
	in.fixed = false
	_, err := in.URL()
	return in, err
}

// InstanceAt opens no port. The instance finds the nodes at addresses from which the caller brings its
// connections to [Instance.Serve].
func (t *Tap) InstanceAt(name string, nodes func() []Node, addrs map[string]string) *Instance {
	in := &Instance{Name: name, tap: t, nodes: nodes, fixed: true, ports: addrs, used: map[lane]int64{},
		awaited: map[string][]*history.Traffic{}, owed: map[string]*history.Traffic{},
		struck: map[lane]*history.Traffic{}, inboxes: map[string]*inbox{}, fetching: map[lane]bool{}}
	t.mu.Lock()
	t.instances = append(t.instances, in)
	t.mu.Unlock()
	return in
}

// Serve passes a connection on to a node, until it ends.
func (in *Instance) Serve(app net.Conn, n Node) {
	t := in.tap
	t.mu.Lock()
	open := t.ctx.Err() == nil
	if open {
		t.running.Add(1)
	}
	t.mu.Unlock()
	if open {
		defer t.running.Done()
		in.serve(t.ctx, app, n)
	}
}

// URL lists the ports of all nodes in their order, as NATS_URL does.
func (in *Instance) URL() (string, error) {
	addrs, err := in.addrs("")
	return "nats://" + strings.Join(addrs, ",nats://"), err
}

func (in *Instance) addrs(except string) (addrs []string, err error) {
	nodes := in.nodes()
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	for _, n := range nodes {
		if in.ports[n.Name] == "" && !in.fixed {
			if in.ports[n.Name], err = in.listen(n); err != nil {
				return nil, fmt.Errorf("open a port for %s: %w", in.Name, err)
			}
		}
		if n.Name != except && in.ports[n.Name] != "" {
			addrs = append(addrs, in.ports[n.Name])
		}
	}
	return addrs, nil
}

func (in *Instance) listen(n Node) (string, error) {
	t := in.tap
	l, err := net.Listen("tcp", net.JoinHostPort(t.opts.Host, "0"))
	if err != nil {
		return "", err
	}
	context.AfterFunc(t.ctx, func() { _ = l.Close() })
	t.running.Go(func() {
		for {
			app, err := l.Accept()
			if err != nil {
				return
			}
			t.running.Go(func() { in.serve(t.ctx, app, n) })
		}
	})
	return l.Addr().String(), nil
}

// Activity returns the counts so far.
func (in *Instance) Activity() Activity {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	a := in.activity
	for _, c := range in.conns {
		if c.loggedIn && c.endedBy == "" {
			a.Open++
			for _, s := range c.subs {
				a.Listens = a.Listens || !isInbox(s.subject) || !strings.HasSuffix(s.subject, ".*")
			}
		}
	}
	return a
}

// Cut closes the instance's connections in the name of a fault, and counts them. It refuses new
// ones until [Instance.Restore].
func (in *Instance) Cut(fault string) int {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	return in.cut(fault)
}

func (in *Instance) cut(fault string) int {
	in.refusals = append(in.refusals, fault)
	for _, c := range in.conns {
		c.cut(fault)
	}
	return len(in.conns)
}

// Restore ends one [Instance.Cut].
func (in *Instance) Restore(fault string) {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	if i := slices.Index(in.refusals, fault); i >= 0 {
		in.refusals = slices.Delete(in.refusals, i, i+1)
	}
}
