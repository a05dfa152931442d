package monitor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

const (
	censusInterval = 500 * time.Millisecond
	// A node that has just started looks more often until it is whole, so that it is ready sooner.
	censusHurry = 50 * time.Millisecond
	hurryFor    = 5 * time.Second
	// freshWait is less than the time for which "membershipd status" waits for a node.
	freshWait = time.Second
	freshPoll = 5 * time.Millisecond
	// safeReplicas is the least number that keeps a quorum when one fails.
	safeReplicas = 3
	// ephemeralLife is how long clients keep an idle ordered consumer.
	ephemeralLife = 5 * time.Minute
)

// Census looks at every stream and consumer that the meta group has assigned. It runs apart from
// the Evaluator, so that this never waits for the locks of thousands of streams.
type Census struct {
	srv     *server.Server
	log     *slog.Logger
	self    string // id of this node
	up      func() map[string]bool
	changed func()
	started time.Time
	latest  atomic.Pointer[look]
	asked   chan struct{} // see Fresh

	meta     track
	looks    uint64
	replicas map[replicaKey]*listed
	refused  map[replicaKey]bool // see withdrawRefused
}

type look struct {
	began time.Time
	data  health.Data
}

// replicaKey tells a stream from an earlier one of the same name.
type replicaKey struct{ account, stream, consumer, group string }

func keyOf(a seam.Asset) replicaKey {
	return replicaKey{a.Account, a.Stream, a.ConsumerName, a.Group}
}

// NewCensus returns the Census of srv. up tells which other nodes are up, by name. It calls changed
// when its verdict on this node changes.
func NewCensus(srv *server.Server, log *slog.Logger, up func() map[string]bool, changed func()) *Census {
	return &Census{srv: srv, log: log, self: srv.NodeName(), up: up, changed: changed, started: time.Now(),
		asked: make(chan struct{}, 1), replicas: map[replicaKey]*listed{}}
}

// Facts returns the last look at once.
func (c *Census) Facts() *health.DataFacts {
	l := c.latest.Load()
	if l == nil {
		return &health.DataFacts{Age: health.Never}
	}
	return &health.DataFacts{Data: l.data, Age: time.Since(l.began)}
}

// Fresh returns a look that began after the call, so that it has a stream which the caller has just
// created. If that takes too long, it returns the last look as not examined.
func (c *Census) Fresh() health.Data {
	since := time.Now()
	select {
	case c.asked <- struct{}{}:
	default:
	}
	ctx, cancel := context.WithTimeout(context.Background(), freshWait)
	defer cancel()
	fresh := await.Until(ctx, freshPoll, func() bool {
		l := c.latest.Load()
		return l != nil && !l.began.Before(since)
	})
	d := c.Facts().Data
	d.Examined = d.Examined && fresh
	return d
}

// Run looks until ctx ends.
func (c *Census) Run(ctx context.Context) error {
	if err := seam.Resolved(); err != nil {
		return fmt.Errorf("examine the streams: %w", err)
	}
	var js *seam.JetStream // it remembers the list of assets
	for wasWhole := false; ; {
		l := &look{began: time.Now()}
		if running := seam.OpenJetStream(c.srv); running != nil {
			js = cmp.Or(js, running)
			l.data = c.take(js, l.began)
		}
		c.latest.Store(l)
		if whole := l.data.Examined && l.data.Behind.Count+l.data.Leaderless.Count == 0; whole != wasWhole {
			wasWhole = whole
			c.changed()
		}
		interval := censusInterval
		if !wasWhole && time.Since(c.started) < hurryFor {
			interval = censusHurry
		}
		// However often callers ask, the looks take at most half of the time.
		rested := time.Now().Add(min(time.Since(l.began), censusInterval))
		select {
		case <-ctx.Done():
			return nil
		case <-c.asked:
		case <-time.After(tick.Next(interval)):
		}
		await.Sleep(ctx, time.Until(rested))
	}
}

// source is what a Census needs of a server.
type source interface {
	Meta() seam.Replica
	Assets() []seam.Asset
	Replica(seam.Asset) seam.Replica
	NodeName(id string) string
	Withdraw(seam.Asset)
}

func (c *Census) take(js source, now time.Time) health.Data {
	// The meta group comes first: only if it is current are the assignments after it complete.
	d := health.Data{Examined: c.meta.judge(js.Meta(), true, now) == whole}
	up := c.up()
	c.looks++
	var onlyHere health.List
	var p placement
	assets := js.Assets()
	c.withdrawRefused(js, assets, now)
	for _, a := range assets {
		if !count(&d, a) {
			continue
		}
		p.set(js, a.Peers, c.self, up)
		if p.noQuorum() {
			d.NoQuorum.Add(func() string { return assetName(a) + ": " + p.outage() })
		}
		voters := len(a.Peers)
		if slices.Contains(a.Peers, c.self) {
			voters = c.examine(&d, c.trackOf(a), a, js.Replica(a), &p, now)
			if voters < safeReplicas {
				onlyHere.Add(func() string { return assetName(a) })
			}
		}
		if voters < safeReplicas {
			d.Unreplicated.Add(func() string { return assetName(a) + ": " + p.replication(voters) })
		}
	}
	d.OnlyHere, d.OnlyHereCount = onlyHere.First, onlyHere.Count
	maps.DeleteFunc(c.replicas, func(_ replicaKey, t *listed) bool { return t.look != c.looks })
	return d
}

// listed is a replica, with the last look that has found it.
type listed struct {
	track

	look uint64
}

func (c *Census) trackOf(a seam.Asset) *track {
	t := c.replicas[keyOf(a)]
	if t == nil {
		t = &listed{}
		c.replicas[keyOf(a)] = t
	}
	t.look = c.looks
	return &t.track
}

// examine judges this node's copy of an asset. It returns how many replicas have a vote, which are
// fewer than the assigned ones while new ones are filled.
func (c *Census) examine(d *health.Data, t *track, a seam.Asset, r seam.Replica, p *placement,
	now time.Time) (voters int) {
	if r.Err == nil && !r.Exists {
		r.Err = a.Err
	}
	wasWhole := t.verdict == whole
	v := t.judge(r, len(a.Peers) > 1, now)
	young := a.Created.After(c.started) && now.Sub(a.Created).Abs() < startGrace
	switch {
	case v == whole, young && !r.Exists && wasRefused(a):
	case young && v != failed && v != copying && !r.Catching:
	case wasWhole && len(a.Peers) == 2 && p.noQuorum() && (v == leaderless || v == behind):
		t.verdict = whole // the other replica is down, and has committed nothing without this one
	case v == leaderless && !p.noQuorum():
		d.Leaderless.Add(func() string { return assetName(a) + ": no leader" })
	default:
		d.Behind.Add(func() string { return assetName(a) + ": " + t.describe(r) })
	}
	if r.Node != nil && v == whole {
		return min(len(a.Peers), len(r.Node.VotingPeerNames()))
	}
	return len(a.Peers)
}

// count adds an asset to the totals. It returns false for an ephemeral consumer.
func count(d *health.Data, a seam.Asset) bool {
	switch c := a.Consumer; {
	case c == nil:
		d.Streams++
	case len(a.Peers) > 1 || c.Durable != "" || c.AckPolicy != server.AckNone && c.InactiveThreshold > ephemeralLife:
		d.Consumers++
	default:
		if a.Account != streams.AccountControl {
			d.Ephemeral++
		}
		return false
	}
	return true
}

// assetName escapes the names, which users chose, so that they cannot control a terminal.
func assetName(a seam.Asset) string {
	name := "stream " + a.Account + "/" + a.Stream
	if a.Consumer != nil {
		name = "consumer " + a.Account + "/" + a.Stream + "/" + a.ConsumerName
	}
	return escape(name)
}

func escape(s string) string {
	q := strconv.Quote(s)
	return q[1 : len(q)-1]
}

// placement names the nodes of an asset, and those of them that are down.
type placement struct{ nodes, down []string }

func (p *placement) set(js source, peers []string, self string, up map[string]bool) {
	p.nodes, p.down = p.nodes[:0], p.down[:0]
	for _, id := range peers {
		name := js.NodeName(id)
		p.nodes = append(p.nodes, name)
		if id != self && !up[name] {
			p.down = append(p.down, name)
		}
	}
}

func (p *placement) noQuorum() bool { return len(p.nodes)-len(p.down) <= len(p.nodes)/2 }

func (p *placement) outage() string {
	if len(p.nodes) == 1 {
		return "its only node " + p.nodes[0] + " is down"
	}
	return fmt.Sprintf("%d of its %d nodes are down: %s", len(p.down), len(p.nodes), sorted(p.down))
}

func (p *placement) replication(voters int) string {
	if voters < len(p.nodes) {
		return fmt.Sprintf("%d of %d replicas are filled", voters, len(p.nodes))
	}
	return fmt.Sprintf("R%d on %s", voters, sorted(p.nodes))
}

func sorted(names []string) string { return strings.Join(slices.Sorted(slices.Values(names)), ", ") }
