package monitor

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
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
//
// It changes one thing: it has the meta leader delete the assignment of a new consumer that its
// work queue has refused.
type Census struct {
	srv     *server.Server
	log     *slog.Logger
	self    string // id of this node
	up      func() map[string]bool
	changed func()
	started time.Time
	latest  atomic.Pointer[look]
	asked   tick.Signal // see Fresh

	// Only Run uses these.
	meta     track
	looks    uint64 // how many there have been
	replicas map[replicaKey]*listed
	refused  map[replicaKey]bool // see withdrawRefused
}

// A look is the result of one pass over all assets.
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
		asked: tick.NewSignal(), replicas: map[replicaKey]*listed{}}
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
	c.asked.Send()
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
	if err := seam.CheckLayout(); err != nil {
		return fmt.Errorf("check the streams: %w", err)
	}
	var js *seam.JetStream // it remembers the list of assets
	wasWhole := false
	for {
		l := &look{began: time.Now()}
		if running := seam.JetStreamOf(c.srv); running != nil {
			js = cmp.Or(js, running)
			l.data = c.take(js, l.began)
		}
		c.latest.Store(l)
		isWhole := l.data.Examined && l.data.Behind.Count+l.data.Leaderless.Count == 0
		if isWhole != wasWhole {
			wasWhole = isWhole
			c.changed()
		}
		interval := censusInterval
		if !isWhole && time.Since(c.started) < hurryFor {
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
	Meta() seam.ReplicaStatus
	Assets() []seam.Asset
	Replica(seam.Asset) seam.ReplicaStatus
	NodeName(id string) string
	Withdraw(seam.Asset)
}

// take withdraws refused consumers, and then surveys all assets.
func (c *Census) take(js source, now time.Time) health.Data {
	// The meta group comes first: only if it is current are the assignments after it complete.
	metaCurrent := c.meta.judge(js.Meta(), true, now) == whole
	up, assets := c.up(), js.Assets()
	c.withdrawRefused(js, assets, now)
	d := c.survey(js, assets, up, now)
	d.Examined = metaCurrent
	return d
}

// survey counts the assets, and lists those that are at risk. It changes nothing in the server.
func (c *Census) survey(js source, assets []seam.Asset, up map[string]bool, now time.Time) (d health.Data) {
	c.looks++
	var onlyHere health.List
	var p placement
	for _, a := range assets {
		count(&d, a)
		if isEphemeral(a) {
			continue
		}
		p.set(js, a.Peers, c.self, up)
		if p.noQuorum() {
			d.NoQuorum.Add(func() string { return a.Name() + ": " + p.describeOutage() })
		}
		voters := len(a.Peers)
		if slices.Contains(a.Peers, c.self) {
			voters = c.examine(&d, c.trackOf(a), a, js.Replica(a), &p, now)
			if voters < safeReplicas {
				onlyHere.Add(a.Name)
			}
		}
		if voters < safeReplicas {
			d.Unreplicated.Add(func() string { return a.Name() + ": " + p.describeReplication(voters) })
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
func (c *Census) examine(d *health.Data, t *track, a seam.Asset, r seam.ReplicaStatus, p *placement,
	now time.Time) (voters int) {
	if r.Err == nil && !r.Exists {
		r.Err = a.Err
	}
	wasWhole := t.verdict == whole
	v := t.judge(r, len(a.Peers) > 1, now)
	young := a.Created.After(c.started) && now.Sub(a.Created).Abs() < startGrace
	lostOnlyPeer := len(a.Peers) == 2 && p.noQuorum()
	switch {
	case v == whole: // nothing to report
	case young && !r.Exists && wasRefused(a): // its client has got the error, and it has no data
	case young && v != failed && v != copying && !r.InRaftCatchUp: // it is still starting, or electing its first leader
	case wasWhole && lostOnlyPeer && (v == leaderless || v == behind):
		t.verdict = whole // the other replica is down, and has committed nothing without this one
	case v == leaderless && !p.noQuorum():
		d.Leaderless.Add(func() string { return a.Name() + ": no leader" })
	default:
		d.Behind.Add(func() string { return a.Name() + ": " + t.describe(r) })
	}
	if r.Node != nil && v == whole {
		return min(len(a.Peers), len(r.Node.VotingPeerNames()))
	}
	return len(a.Peers)
}

// count adds an asset to the totals. It leaves out the daemon's own ephemeral consumers.
func count(d *health.Data, a seam.Asset) {
	switch {
	case a.Consumer == nil:
		d.Streams++
	case !isEphemeral(a):
		d.Consumers++
	case a.Account != streams.AccountControl:
		d.Ephemeral++
	}
}

// isEphemeral reports whether an asset is a consumer that is not meant to outlive its node.
func isEphemeral(a seam.Asset) bool {
	c := a.Consumer
	if c == nil || len(a.Peers) > 1 || c.Durable != "" {
		return false
	}
	return c.AckPolicy == server.AckNone || c.InactiveThreshold <= ephemeralLife
}
