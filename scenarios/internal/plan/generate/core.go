package generate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file generates random core NATS traffic, as one area of the package's random workload. Clients on every node
// publish, send requests, subscribe and unsubscribe while faults disrupt the propagation of subscription interest.
// After the faults, an audit probes for interest that is missing or stale.
//
// An actor is a test client that records what it sends and receives in the history, which is checked after the run.
// The audit's probes also only record: they repeat until the result is as expected or time is up, and the checker
// decides.

// The account peerAccount, if a run has it, imports the stream "core.a.>" and the service
// "core.b.*". It sees both behind peerPrefix.
const (
	peerAccount = "PEER"
	peerPrefix  = "peer."
)

const (
	maxSubscriptions = 10               // beyond this, each new subscription ends a random one
	interestTimeout  = 20 * time.Second // how long the audit waits for subscription interest to converge
)

var (
	coreSubjects = []string{"core.a.x", "core.a.y", "core.b.x", "core.b.y"}
	coreFilters  = append([]string{"core.a.*", "core.b.>", "core.*.x", "core.>"}, coreSubjects...)
)

// core is the state of the core NATS area during one run.
type core struct {
	clients []*actor

	mu       sync.Mutex
	subs     []subscription
	sent     int
	arrivals map[string]int // number of deliveries by payload; nil until the audit
}

type subscription struct {
	client        *actor
	filter, queue string
	end           func(context.Context)
}

// coreArea returns the operations that the generator picks from, in proportion to their weights, and the features that
// enable them.
func coreArea() area {
	c := &core{}
	return area{
		features: []Feature{
			{Name: "core", Doc: "publish and request without JetStream, to subscriptions that come and go"},
			{Name: "queue_groups", Doc: "subscribe in queue groups", Needs: []string{"core"}},
			{Name: "imports", Doc: "use a stream and a service of another account, if the account PEER imports them",
				Needs: []string{"core"}},
		},
		operations: []operation{
			{name: "core publish", feature: "core", weight: 15, do: c.publish},
			{name: "core request", feature: "core", weight: 2, do: c.request},
			{name: "subscribe", feature: "core", weight: 5, do: c.subscribe},
			{name: "unsubscribe", feature: "core", weight: 4, do: c.unsubscribe},
		},
		setup: c.connect,
		audit: c.audit,
	}
}

// connect adds a client for each node. With "imports", nodes other than leaf nodes also get a client in peerAccount.
func (c *core) connect(ctx context.Context, a *actor) error {
	if !a.featureEnabled("core") {
		return nil
	}
	var scopes []workload.Scope
	_, imports := a.env.Users[peerAccount]
	for _, n := range a.env.Cluster.Nodes() {
		site, _ := a.env.Cluster.Spec().Topology.SiteOf(n.ID())
		scopes = append(scopes, workload.Scope{At: site.Name})
		if imports && a.featureEnabled("imports") && site.LeafOf == "" {
			scopes = append(scopes, workload.Scope{At: site.Name, Account: peerAccount})
		}
	}
	taken := map[workload.Scope]int{} // clients so far in each scope, so that each connects to the next node
	for _, scope := range scopes {
		client, err := a.connect(ctx, scope, taken[scope])
		if err != nil {
			return err
		}
		c.clients = append(c.clients, client)
		taken[scope]++
	}
	return nil
}

// isPeer reports whether the actor is in peerAccount.
func (a *actor) isPeer() bool { return a.env.Scope().Account == peerAccount }

// localSubject returns a subject as the actor's account names it.
func (a *actor) localSubject(subject string) string {
	if a.isPeer() {
		return peerPrefix + subject
	}
	return subject
}

// message returns a message with a unique payload, padded to about size bytes.
func (c *core) message(from *actor, subject string, size int) *nats.Msg {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent++
	return &nats.Msg{Subject: from.localSubject(subject), Data: padded(fmt.Sprint("core-", c.sent), size)}
}

func (c *core) publish(ctx context.Context, a *actor) {
	from := pick(a.rand, c.clients)
	for range 1 + a.rand.IntN(3) {
		// Most payloads are not padded; the rest have about 600 or 9000 bytes.
		from.send(ctx, c.message(from, pick(a.rand, coreSubjects), pick(a.rand, []int{0, 0, 0, 600, 9000})))
	}
}

// request sends a request to one of the service's subjects. It avoids the other subjects, because a reply cannot
// return through a stream import.
func (c *core) request(ctx context.Context, a *actor) {
	from := pick(a.rand, c.clients)
	serviceSubjects := coreSubjects[2:] // core.b.*
	from.request(ctx, c.message(from, pick(a.rand, serviceSubjects), 0))
}

// subscribe adds a subscription with a random client and filter. All members of a queue group have the same filter.
func (c *core) subscribe(ctx context.Context, a *actor) {
	s := subscription{client: pick(a.rand, c.clients), filter: pick(a.rand, coreFilters)}
	if a.featureEnabled("queue_groups") && a.rand.IntN(2) == 0 {
		i := a.rand.IntN(3) // few groups, so that each has several members
		s.filter = coreFilters[i]
		s.queue = fmt.Sprint("q", i)
	}
	if s.client.isPeer() { // avoid the service's subjects, on which this account sends requests
		s.filter = peerPrefix + pick(a.rand, []string{"core.a.*", "core.a.x"})
		if s.queue != "" {
			s.filter = peerPrefix + "core.a.*"
			s.queue = "peers"
		}
	}
	s.end = s.client.subscribe(ctx, s.filter, s.queue, c.echo)
	c.mu.Lock()
	c.subs = append(c.subs, s)
	full := len(c.subs) > maxSubscriptions
	c.mu.Unlock()
	if full {
		c.unsubscribe(ctx, a)
	}
}

// echo answers a request with its own payload, and counts deliveries during the audit.
func (c *core) echo(m *nats.Msg) {
	if m.Reply != "" {
		_ = m.Respond(m.Data) // the requester records that no answer came
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.arrivals != nil {
		c.arrivals[string(m.Data)]++
	}
}

func (c *core) unsubscribe(ctx context.Context, a *actor) {
	c.mu.Lock()
	if len(c.subs) == 0 {
		c.mu.Unlock()
		return
	}
	i := a.rand.IntN(len(c.subs))
	s := c.subs[i]
	c.subs = slices.Delete(c.subs, i, i+1)
	c.mu.Unlock()
	s.end(ctx)
}

// audit probes subscription interest twice: first with the subscriptions that remain after the faults, to find
// missing interest, and then without any, to find stale interest.
func (c *core) audit(ctx context.Context, _ *actor) error {
	c.mu.Lock()
	c.arrivals = map[string]int{}
	subs := c.subs
	c.subs = nil
	c.mu.Unlock()
	c.probeAll(ctx, subs)
	for _, s := range subs {
		s.end(ctx)
	}
	c.probeAll(ctx, nil)
	return nil
}

// probeAll probes every subject from every client, retrying failed probes until interestTimeout has passed.
func (c *core) probeAll(ctx context.Context, subs []subscription) {
	timeout, cancel := context.WithTimeout(ctx, interestTimeout)
	defer cancel()
	for _, from := range c.clients {
		for _, subject := range coreSubjects {
			for !c.probe(ctx, from, subject, receivers(subs, from, subject)) {
				if !await.Sleep(timeout, time.Second) {
					break
				}
			}
		}
	}
}

// probe reports whether a message reaches at least the given number of receivers. If that number is 0, it reports
// whether a request fails definitely, as it does with "no responders".
func (c *core) probe(ctx context.Context, from *actor, subject string, receivers int) bool {
	m := c.message(from, subject, 0)
	if receivers == 0 {
		op := from.newOp(history.Sent, m)
		return history.Failed == from.client.Do(ctx, op, requestTimeout, func(ctx context.Context) error {
			_, err := from.conn().RequestMsgWithContext(ctx, m)
			return err
		})
	}
	from.send(ctx, m)
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for await.Sleep(ctx, 5*time.Millisecond) {
		c.mu.Lock()
		n := c.arrivals[string(m.Data)]
		c.mu.Unlock()
		if n >= receivers {
			return true
		}
	}
	return false
}

// receivers returns the number of deliveries to expect when from publishes on subject: one for each matching plain
// subscription and one for each matching queue group. A stream import works in one direction only, so what
// peerAccount publishes on those subjects does not reach the exporting account.
func receivers(subs []subscription, from *actor, subject string) (n int) {
	groups := map[string]bool{}
	exported := strings.HasPrefix(subject, "core.a.")
	for _, s := range subs {
		againstImport := exported && from.isPeer() && !s.client.isPeer()
		switch {
		case !history.Matches(s.filter, s.client.localSubject(subject)), againstImport: // no delivery
		case s.queue == "":
			n++
		default:
			groups[s.queue] = true
		}
	}
	return n + len(groups)
}
