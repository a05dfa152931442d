// Package tap is a NATS proxy between a user's application and the cluster. It records the
// application's traffic in the history and injects faults into individual messages. Because it works
// on the wire protocol, the application can use any client library, unmodified.
//
//	instance ──> one port for each node ──> conn ──> node
//	                                         │
//	                                faults <── frames ──> history.Traffic
//
// An [Instance] is the tap's view of one application instance, across reconnects and restarts. A frame
// is one protocol operation. A message fault is armed with [Tap.ArmFault], and hits one message on each
// stream or consumer that the application uses.
//
// The tap terminates TLS on both sides, rewrites the addresses in INFO so that clients cannot bypass
// it, and translates a mapped client certificate into a login. Apart from that and from faults, bytes
// pass unchanged. Backpressure is preserved, so an application that does not read still becomes a slow
// consumer. Credentials and payloads are not recorded; messages are identified by digest.
//
// One mutex, Tap.mu, guards the state of the tap, its instances and their connections.
//
// The history is the record of a run, from which the checkers decide whether it passed. It has room for a limited
// number of traffic entries; the entry AppFull marks where it ran out.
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
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Options configures a [Tap]. Only Recorder is required.
type Options struct {
	Recorder *history.Recorder
	Host     string         // address to listen on; "" means 127.0.0.1
	Rules    []history.Rule // the user's 'follows' rules, by which one message must lead to another
	// TLS is used if an application starts a handshake. It holds a certificate for Host, and the
	// CAs that verify the nodes.
	TLS *tls.Config

	Inspect Inspector
	Values  func(parts ...[]byte) []string // finds the unique values that load generators put into requests
	// TLSFirst lets applications start the TLS handshake before they receive INFO.
	TLSFirst bool

	UserCerts []tls.Certificate // certificates of the user's own servers
	UserCAs   *x509.CertPool    // CAs for UserCerts
	Users     []User            // users that client certificates map to; nil without verify_and_map
}

// Node is a NATS server that the tap forwards to.
type Node struct {
	Name    string
	Addr    string // host:port for clients
	Monitor string // base URL of the monitoring endpoint; "" if there is none
}

// Tap proxies and records the instances of one run. Its methods, and the methods of its instances,
// are safe for concurrent use.
type Tap struct {
	opts     Options
	ruleKeys []ruleKey       // how to extract the values that match causes to effects for Options.Rules
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc
	running  sync.WaitGroup

	mu             sync.Mutex // also guards the instances and their connections
	instances      []*Instance
	armedFaults    []*armedFault                    // message faults that are waiting for a message
	entriesLeft    int                              // traffic entries left; -1 once AppFull is recorded
	streamByFamily map[string]string                // subject without IDs, as "orders.*.paid" -> stream that acked it
	published      map[contentKey]publishState      // every message that the application has published
	lastObserved   map[streamOrConsumer]observation // last known configuration of each stream and consumer
	origins        map[msgLocation]msgLocation      // sourced message -> the message that it was copied from
	committed      map[*history.Traffic]batch       // atomic batches, by the commit that awaits its reply
	unsettled      map[consumedMessage]lastDelivery // see handling.go
}

// contentKey identifies a message by subject and digest, so retries of a publish have the same
// key.
type contentKey struct {
	subject string
	digest  uint64
}

func contentOf(x *history.Traffic) contentKey {
	return contentKey{subject: x.Subject, digest: x.Digest}
}

// publishState summarizes all attempts to publish one message.
type publishState struct {
	unconfirmed bool // some attempt got no success reply
}

// streamOrConsumer names a stream (consumer is "") or one of its consumers.
type streamOrConsumer struct{ stream, consumer string }

// New returns a tap without instances. It fails only if a rule is invalid.
func New(opts Options) (*Tap, error) {
	keys, err := keysOf(opts.Rules)
	if err != nil {
		return nil, err
	}
	opts.Host = cmp.Or(opts.Host, "127.0.0.1")
	t := &Tap{opts: opts, ruleKeys: keys, entriesLeft: history.MaxTraffic, streamByFamily: map[string]string{},
		published: map[contentKey]publishState{}, lastObserved: map[streamOrConsumer]observation{},
		origins: map[msgLocation]msgLocation{}, committed: map[*history.Traffic]batch{},
		unsettled: map[consumedMessage]lastDelivery{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t, nil
}

// Close closes all listeners and connections, and waits for their goroutines.
func (t *Tap) Close() {
	t.mu.Lock() // so that Serve cannot add to t.running after Wait has begun
	t.cancel()
	t.mu.Unlock()
	t.running.Wait()
}

// Flush records the publishes and removal requests that are still waiting for a reply.
func (t *Tap) Flush() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, in := range t.instances {
		open := slices.Concat(slices.Collect(maps.Values(in.pendingRequests))...)
		// Sort, so that the history does not depend on the map's order.
		slices.SortFunc(open, func(a, b *history.Traffic) int {
			return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Digest, b.Digest))
		})
		for _, x := range open {
			t.complete(x)
		}
		clear(in.pendingRequests)
	}
}

// reserveEntry reserves space for one traffic entry, and reports whether there was any. The first
// failure records AppFull. t.mu must be held.
func (t *Tap) reserveEntry() bool {
	if t.entriesLeft == 0 {
		t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppFull})
	}
	t.entriesLeft = max(t.entriesLeft-1, -1)
	return t.entriesLeft >= 0
}

// IsFull reports whether the recording has reached its limit, after which no fault hits a message.
func (t *Tap) IsFull() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entriesLeft < 0
}

// complete finishes tracking x. It records a publish, for which space must have been reserved, or a
// removal request that got no reply. t.mu must be held.
func (t *Tap) complete(x *history.Traffic) {
	if x.Change != nil { // a purge or deletion
		t.recordRemoval(x, false /* confirmed */)
	}
	if x.Kind != history.AppPublish {
		return
	}
	messages := batch{x}
	if committed, isCommit := t.committed[x]; isCommit {
		messages = committed.resolve(*x)
		delete(t.committed, x)
	}
	for _, m := range messages {
		content := contentOf(m)
		t.published[content] = publishState{unconfirmed: t.published[content].unconfirmed || m.Outcome != history.OK}
		t.opts.Recorder.Traffic(*m)
	}
}

// Instance is the proxy for one application instance. It keeps its ports when the process restarts.
type Instance struct {
	Name string

	tap           *Tap
	nodes         func() []Node
	externalAddrs bool // created by [Tap.AddExternalInstance]; the tap opens no ports

	ports      map[string]string // node name -> host:port that the application dials
	conns      []*conn
	dialCount  int
	activeCuts []string // active faults that refuse new connections
	activity   Activity
	lastUsed   map[streamOrConsumer]int64  // last PubAck of each stream, and last ack to each consumer
	lastHit    map[string]*history.Traffic // last publish that a fault hit, by stream

	lastRedeliveryAt int64         // when it last received or answered a redelivery
	spareNextAck     bool          // see [Tap.ArmFaultOnNewWork]
	handlingTime     time.Duration // see handling.go

	// This state is per instance because a client keeps its inboxes when it reconnects.
	pendingRequests map[string][]*history.Traffic // requests sent by the instance, by reply subject
	unanswered      map[string]*history.Traffic   // requests delivered to the instance, by reply subject
	inboxes         map[string]*inbox             // by subscription subject
	fetching        map[streamOrConsumer]bool     // consumers that it reads with a new subscription per pull
	openBatches     map[string]batch              // atomic batches without a commit so far, by ID
}

// Activity holds an instance's connection state and cumulative counters.
type Activity struct {
	Open            int  // connections that are currently logged in
	Listens         bool // currently subscribes to more than a reply inbox
	Logins          int
	Sent, Received  int    // excluding pulls, status messages and stream management
	LastCloseReason string // why the last connection or attempt ended
	TLSFailed       bool   // the last failed connection attempt failed in the TLS handshake
}

// Instance adds an instance and opens a port for each node. nodes is called again later, because
// the cluster's membership may change during the run.
func (t *Tap) Instance(name string, nodes func() []Node) (*Instance, error) {
	in := t.AddExternalInstance(name, nodes, map[string]string{})
	in.externalAddrs = false
	_, err := in.URL()
	return in, err
}

// AddExternalInstance adds an instance without opening ports. addrs maps node names to the addresses that
// the application dials. The caller accepts those connections and passes them to [Instance.Serve].
func (t *Tap) AddExternalInstance(name string, nodes func() []Node, addrs map[string]string) *Instance {
	in := &Instance{Name: name, tap: t, nodes: nodes, externalAddrs: true, ports: addrs,
		lastUsed: map[streamOrConsumer]int64{}, lastHit: map[string]*history.Traffic{},
		pendingRequests: map[string][]*history.Traffic{}, unanswered: map[string]*history.Traffic{},
		inboxes: map[string]*inbox{}, fetching: map[streamOrConsumer]bool{}, openBatches: map[string]batch{}}
	t.mu.Lock()
	t.instances = append(t.instances, in)
	t.mu.Unlock()
	return in
}

// Serve proxies a connection to node n until it ends. It returns at once if the tap is closed.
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

// URL returns the instance's addresses for all nodes as a comma-separated list, for NATS_URL.
func (in *Instance) URL() (string, error) {
	addrs, err := in.addrs("")
	return "nats://" + strings.Join(addrs, ",nats://"), err
}

// addrs returns the instance's address for every node but except, opening ports for new nodes.
func (in *Instance) addrs(except string) (addrs []string, err error) {
	nodes := in.nodes()
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	for _, n := range nodes {
		if in.ports[n.Name] == "" && !in.externalAddrs {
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

// Activity returns a snapshot of the instance's activity.
func (in *Instance) Activity() Activity {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	a := in.activity
	for _, c := range in.conns {
		if c.loggedIn && c.closedBy == "" {
			a.Open++
			for _, s := range c.subs {
				// Clients receive all replies to their requests through one subscription, _INBOX.<id>.*.
				a.Listens = a.Listens || !isInbox(s.subject) || !strings.HasSuffix(s.subject, ".*")
			}
		}
	}
	return a
}

// Cut closes the instance's connections, attributing that to fault, and returns their number. New
// connections are refused until [Instance.Restore].
func (in *Instance) Cut(fault string) int {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	in.silenceLocked(fault)
	in.closeSilencedLocked()
	return len(in.conns)
}

// silenceLocked lets no further frame of the instance pass, and refuses new connections until [Instance.Restore].
func (in *Instance) silenceLocked(fault string) {
	in.activeCuts = append(in.activeCuts, fault)
	for _, c := range in.conns {
		c.silence(fault)
	}
}

func (in *Instance) closeSilencedLocked() {
	for _, c := range in.conns {
		if c.cutByFault != "" {
			_ = c.appSocket.Close()
		}
	}
}

// Restore undoes one [Instance.Cut] by the same fault, or one hit of a crash fault.
func (in *Instance) Restore(fault string) {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	in.closeSilencedLocked()
	if i := slices.Index(in.activeCuts, fault); i >= 0 {
		in.activeCuts = slices.Delete(in.activeCuts, i, i+1)
	}
}
