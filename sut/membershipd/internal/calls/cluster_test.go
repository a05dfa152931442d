package calls_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/calls"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// lostAfter is when a request counts as lost in an election. A wait has time to repeat it.
const lostAfter = servertest.WaitTimeout / 4

const accounts = `accounts { SYS: {users: [{user: SYS}]}, BUS: {jetstream: enabled, users: [{user: BUS}]} }
system_account: SYS`

// cluster is a few nats-servers in this process.
type cluster struct {
	*testing.T

	options        []*server.Options
	servers        []*server.Server
	stops          []func()
	lastGuard      *calls.Guard // of the server that started last
	overhear       []func()     // the two steps that give each server its Guard
	guard          []func()
	syncAlways     bool
	onFailure      func(error)          // gets the errors that would stop a node
	onStart        func(*server.Server) // nil, or called before the next server starts
	firstSnapshots *sync.Map            // by Raft group: the last sequence in the snapshot of its first leader
	onElection     *sync.Map            // by stream: a func(server.RaftNode) that its next leader calls
	beforeApply    *sync.Map            // by Raft group and node: a func(server.RaftNode) that holds up its log
	warnings       *sync.Map            // by seam.Kind
	orphanSearches *atomic.Int64
	js             jetstream.JetStream
	apiWait        time.Duration
}

func newCluster(t *testing.T, guarded bool) *cluster { return clusterOf(t, 3, guarded) }

// clusterOf starts a cluster, after configure has adjusted it.
func clusterOf(t *testing.T, size int, guarded bool, configure ...func(*cluster)) *cluster {
	t.Parallel()
	c := &cluster{T: t, firstSnapshots: new(sync.Map), onElection: new(sync.Map), beforeApply: new(sync.Map),
		warnings: new(sync.Map), orphanSearches: new(atomic.Int64)}
	c.options, c.apiWait = servertest.Cluster(t, size, accounts), servertest.WaitTimeout
	c.onFailure = func(err error) { t.Error(err) }
	for _, f := range configure {
		f(c)
	}
	t.Cleanup(c.stop)
	c.start(guarded)
	c.insist("all nodes take replicas", func(c *cluster) error {
		return c.api("STREAM.CREATE.FIRST", fmt.Sprintf(`{"name":"FIRST","num_replicas":%d}`, size))
	})
	return c
}

// all runs cases at the same time. They mostly wait. Each gets its name for its stream.
func (c *cluster) all(cases map[string]func(c *cluster, name string)) {
	var running sync.WaitGroup
	for name, run := range cases {
		running.Go(func() {
			c.Run(name, func(t *testing.T) {
				own := *c
				own.T = t
				run(&own, name)
			})
		})
	}
	running.Wait()
}

// listen returns events without those of a Guard.
func (c *cluster) listen(srv *server.Server) *seam.Events {
	warnings := slog.NewTextHandler(c.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})
	events := seam.NewEvents(slog.New(warnings).With("node", srv.Name()))
	events.On(seam.StreamLeads, func(e seam.Event) { c.noteElection(srv, e.Stream) })
	events.On(seam.StreamStarts, func(e seam.Event) {
		if call, ok := c.beforeApply.LoadAndDelete(e.Group + srv.Name()); ok {
			call.(func(server.RaftNode))(seam.RaftNode(srv, e.Group))
		}
	})
	events.On(seam.OrphanSearch, func(seam.Event) { c.orphanSearches.Add(1) })
	for _, kind := range []seam.Kind{seam.ConsumerRetried, seam.ConsumerFailed} {
		events.On(kind, func(seam.Event) { c.warnings.Store(kind, true) })
	}
	return events
}

func (c *cluster) start(guarded bool) {
	for i, o := range c.options {
		o.SyncAlways = c.syncAlways
		srv, dir := servertest.New(c, o), o.StoreDir
		log := slog.New(slog.NewTextHandler(c.Output(), nil)).With("node", o.ServerName)
		owner := leadership.New(srv, slog.New(slog.DiscardHandler)) // it may log after the test
		guard := calls.New(srv, nil, owner, &diverged.Dir{DataDir: dir}, log, func(err error) {
			if err != nil {
				c.onFailure(err)
			}
		})
		events := c.listen(srv)
		guard.RegisterHooks(events)
		c.lastGuard = guard
		c.overhear = append(c.overhear, func() { c.check(events.Attach(srv, false)) })
		if guarded {
			c.check(calls.DropUnfinishedRestores(dir, "BUS", log))
			c.overhear[i]()
		}
		srv.Start()
		var tasks sync.WaitGroup
		ctx, cancel := context.WithCancel(c.Context())
		c.servers, c.stops = append(c.servers, srv), append(c.stops, func() {
			cancel()
			tasks.Wait()
			srv.Shutdown()
			srv.WaitForShutdown()
			srv.SetLogger(nil, false, false)
		})
		c.guard = append(c.guard, func() {
			c.check(guard.Start(ctx, &tasks, c.connect(srv, "SYS"), func() bool { return false }))
		})
		if guarded {
			c.guard[i]()
		}
		if c.onStart != nil {
			c.onStart(srv)
		}
	}
	c.js = servertest.JetStream(c, c.connect(c.servers[0], "BUS"))
	servertest.WaitForRoutes(c, c.servers) // the first route of a pool makes a server forget the statistics of that peer
	c.until("there is a meta leader", func() bool {
		return slices.ContainsFunc(c.servers, (*server.Server).JetStreamIsLeader)
	})
}

func (c *cluster) noteElection(srv *server.Server, stream string) {
	m, ok := seam.FindStream(srv, "BUS", stream)
	if !ok {
		return
	}
	if node := m.Node(); node != nil {
		var last uint64
		_, encoded, _ := node.LoadLastSnapshot()
		if state, err := server.DecodeStreamState(encoded); err == nil {
			last = state.LastSeq
		}
		c.firstSnapshots.LoadOrStore(node.Group(), last)
	}
	if node := m.Group(); node != nil {
		if call, ok := c.onElection.LoadAndDelete(stream); ok {
			call.(func(server.RaftNode))(node)
		}
	}
}

func (c *cluster) stop() {
	for _, stop := range c.stops {
		stop()
	}
	c.servers, c.stops, c.overhear, c.guard = nil, nil, nil, nil
}

func (c *cluster) connect(srv *server.Server, account string) *nats.Conn {
	return servertest.Connect(c, srv, nats.UserInfo(account, ""))
}

func (c *cluster) api(subject, body string) error {
	msg, err := c.js.Conn().Request("$JS.API."+subject, []byte(body), c.apiWait)
	if err != nil {
		return err
	}
	var answer server.ApiResponse
	c.check(json.Unmarshal(msg.Data, &answer))
	return answer.ToError()
}

// settings takes fields of JSON, each after a comma.
func settings(name, more string) string {
	return fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"storage":"file","num_replicas":3%s}`, name, more)
}

func (c *cluster) create(name, more string) {
	c.Helper()
	c.createFrom(name, settings(name, more))
}

// createFrom returns once a call may name the stream.
func (c *cluster) createFrom(name, config string) {
	c.Helper()
	c.check(c.api("STREAM.CREATE."+name, config))
	c.everywhere(name, "exists", func(seam.Machine) bool { return true })
	for _, srv := range c.servers { // a meta leader without a replica may lag, and would answer "stream not found"
		c.until("the meta leader knows "+name, func() bool {
			js := seam.JetStreamOf(srv)
			return js == nil || !srv.JetStreamIsLeader() ||
				slices.ContainsFunc(js.Assets(), func(a seam.Asset) bool { return a.Stream == name })
		})
	}
}

func (c *cluster) edit(name, more string) error {
	return c.api("STREAM.UPDATE."+name, settings(name, more))
}

func (c *cluster) consumer(stream, name, more string) error {
	return c.api("CONSUMER.CREATE."+stream+"."+name,
		fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":%q,"ack_policy":"explicit"%s}}`, stream, name, more))
}

// publish sends one message for each letter, which ends its subject.
func (c *cluster) publish(stream, letters string) {
	c.Helper()
	for _, letter := range letters {
		id := jetstream.WithMsgID(nats.NewInbox())
		c.until(stream+" takes a message", func() bool { // an election may drop it
			ctx, cancel := context.WithTimeout(c.Context(), lostAfter/2)
			defer cancel()
			_, err := c.js.Publish(ctx, stream+"."+string(letter), nil, id)
			return err == nil
		})
	}
}

// next pulls one message from the consumer "c".
func (c *cluster) next(stream string) (msg *nats.Msg, seq uint64) {
	c.Helper()
	c.until("a message comes", func() bool {
		inbox, err := c.js.Conn().SubscribeSync(nats.NewInbox())
		c.check(err)
		defer inbox.Unsubscribe() //nolint:errcheck // or a request that was given up would take the message
		c.everyNodeKnows(inbox.Subject)
		c.check(c.js.Conn().PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+stream+".c", inbox.Subject, nil))
		if msg, err = inbox.NextMsg(lostAfter); err != nil {
			return false
		}
		if meta, err := msg.Metadata(); err == nil {
			seq = meta.Sequence.Stream
		}
		return seq > 0
	})
	return msg, seq
}

// everyNodeKnows waits until a subscription to subject has reached all nodes.
func (c *cluster) everyNodeKnows(subject string) {
	for _, srv := range c.servers {
		bus, err := srv.LookupAccount("BUS")
		c.check(err)
		c.until("a subscription arrives", func() bool {
			if strings.HasPrefix(subject, "$JS.API.") { // the account's import of the API matches all of these
				return bus.Interest(subject) > bus.Interest("$JS.API.nobody")
			}
			return bus.SubscriptionInterest(subject)
		})
	}
}

// everywhere waits until a stream has as many good replicas as it should have.
func (c *cluster) everywhere(stream, what string, good func(seam.Machine) bool) {
	c.Helper()
	c.until("each replica of "+stream+" "+what, func() bool {
		have, want := 0, 1
		for _, srv := range c.servers {
			if m, ok := seam.FindStream(srv, "BUS", stream); ok && !m.Unassigned("") && good(m) {
				have, want = have+1, m.Config().Replicas
			}
		}
		return have == want
	})
}

func (c *cluster) holds(stream string, msgs, last uint64) {
	c.Helper()
	c.everywhere(stream, fmt.Sprintf("has %d messages up to %d", msgs, last), func(m seam.Machine) bool {
		state := m.Store().State()
		return state.Msgs == msgs && state.LastSeq == last
	})
}

func (c *cluster) healthy() {
	c.Helper()
	for _, srv := range c.servers {
		c.until(srv.Name()+" is healthy", func() bool { return srv.Healthz(nil).Error == "" })
	}
}

func (c *cluster) until(what string, done func() bool) {
	c.Helper()
	servertest.WaitUntil(c, what, done)
}

// insist repeats a call of the API that is refused or lost.
func (c *cluster) insist(what string, call func(*cluster) error) {
	c.Helper()
	hasty := *c
	hasty.apiWait = lostAfter
	c.until(what, func() bool { return call(&hasty) == nil })
}

func (c *cluster) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// off lets a test skip its wait for a workaround that is off, and go on to the bug.
func off(id workaround.ID) bool { return workaround.Defaults()[id].State != workaround.Enabled }
