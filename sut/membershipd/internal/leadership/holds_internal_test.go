package leadership

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// cluster is three plain servers with the stream S. Its consumer "c" has three replicas, and "single" has one.
type cluster struct {
	*testing.T
	servers []*server.Server
	js      jetstream.JetStream
}

func newCluster(t *testing.T) *cluster {
	t.Parallel()
	c := &cluster{T: t}
	for _, o := range servertest.Cluster(t, 3, "") {
		c.servers = append(c.servers, servertest.Start(t, o))
	}
	c.js = servertest.JetStream(t, servertest.Connect(t, c.servers[0]))
	servertest.RetryUntil(t, "the stream exists", func(ctx context.Context) bool {
		_, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3, AllowDirect: true})
		return err == nil
	})
	c.addConsumer(jetstream.ConsumerConfig{Durable: "c"})
	c.addConsumer(jetstream.ConsumerConfig{Durable: "single", Replicas: 1})
	return c
}

func (c *cluster) addConsumer(cfg jetstream.ConsumerConfig) {
	servertest.RetryUntil(c, "the consumer exists", func(ctx context.Context) bool {
		_, err := c.js.CreateConsumer(ctx, "S", cfg)
		return err == nil
	})
}

func (c *cluster) must(errs ...error) {
	c.Helper()
	if err := errors.Join(errs...); err != nil {
		c.Fatal(err)
	}
}

// find returns a new Owner, and its server's replica of the stream or of a consumer.
func (c *cluster) find(consumer string, fits func(*server.Server, seam.Member) bool) (o *Owner, m seam.Member) {
	servertest.WaitUntil(c, "such a replica runs", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			js := seam.JetStreamOf(srv)
			return slices.ContainsFunc(js.Assets(), func(a seam.Asset) bool {
				o, m = New(srv, slog.New(slog.DiscardHandler)), js.Member(a)
				return a.ConsumerName == consumer && m.Node != nil && m.Node.Healthy() && fits(srv, m)
			})
		})
	})
	return o, m
}

func leads(_ *server.Server, m seam.Member) bool { return m.Node.Leader() }

func follows(_ *server.Server, m seam.Member) bool { return m.Node.State() == server.Follower }

func hasSingle(srv *server.Server, _ seam.Member) bool {
	return srv.JetStreamIsConsumerLeader(server.DEFAULT_GLOBAL_ACCOUNT, "S", "single")
}

func (c *cluster) single() (info *jetstream.ConsumerInfo) {
	servertest.RetryUntil(c, "the consumer answers", func(ctx context.Context) bool {
		consumer, err := c.js.Consumer(ctx, "S", "single")
		if err == nil {
			info = consumer.CachedInfo()
		}
		return err == nil
	})
	return info
}

// withholds asks the server whether an effect is in force.
func (c *cluster) withholds(o *Owner, m seam.Member, e effect) bool {
	switch e {
	case noLeading:
		return m.Node.IsObserver()
	case noApplying:
		return seam.IsApplyPaused(m.Node)
	case noDeliveries:
		return c.single().Paused
	default:
		subs, err := o.srv.Subsz(&server.SubszOptions{Subscriptions: true, Test: "$JS.API.DIRECT.GET.S"})
		c.must(err)
		return !slices.ContainsFunc(subs.Subs, func(s server.SubDetail) bool { return s.Subject == "$JS.API.DIRECT.GET.S" })
	}
}

func TestAnEffectEndsWithItsLastReason(t *testing.T) {
	c := newCluster(t)
	for _, overlap := range []struct {
		effect   effect
		consumer string
		where    func(*server.Server, seam.Member) bool
		a, b     Reason
	}{
		{noLeading, "c", follows, Probation, Fence},
		{noDirectGets, "", leads, Probation, ReplicaDiffers},
		{noDeliveries, "", hasSingle, Probation, Outvoted},
		{noApplying, "", follows, Resyncing, Restore},
	} {
		for _, order := range [][2]Reason{{overlap.a, overlap.b}, {overlap.b, overlap.a}} {
			o, m := c.find(overlap.consumer, overlap.where)
			c.must(o.Hold(m, overlap.a), o.Hold(m, overlap.b), o.Hold(m, order[1]))
			o.Release(m, order[0])
			o.Release(m, order[0])
			if !c.withholds(o, m, overlap.effect) {
				t.Errorf("%s: the release of %v has also ended %v", overlap.effect, order[0], order[1])
			}
			o.Release(m, order[1])
			if c.withholds(o, m, overlap.effect) || len(o.holds) > 0 {
				t.Errorf("%s: withheld after the release of %v; %d holds are left", overlap.effect, order, len(o.holds))
			}
		}
	}
	c.overlapAtOnce()
}

func (c *cluster) overlapAtOnce() {
	o, m := c.find("c", follows)
	var callers sync.WaitGroup
	for _, why := range []Reason{Probation, Fence} {
		callers.Go(func() {
			for range 5000 {
				err, held := o.Hold(m, why), m.Node.IsObserver()
				o.Release(m, why)
				if err != nil || !held {
					c.Errorf("%v holds: %t, %v", why, held, err)
					return
				}
			}
		})
	}
	callers.Wait()
	if m.Node.IsObserver() {
		c.Error("the member stays an observer")
	}
}

// The server overwrites a consumer's local configuration whenever it applies the consumer's assignment.
func TestAnUpdateDoesNotResumeAHeldConsumer(t *testing.T) {
	c := newCluster(t)
	servertest.RetryUntil(t, "a message is stored", func(ctx context.Context) bool {
		_, err := c.js.Publish(ctx, "S", nil)
		return err == nil
	})
	const staysSilent = time.Second // a held consumer must deliver nothing in this time
	fetch := func(ctx context.Context) bool {
		consumer, err := c.js.Consumer(ctx, "S", "single")
		if err != nil {
			return false
		}
		_, err = consumer.Next(jetstream.FetchMaxWait(staysSilent))
		return err == nil
	}
	o, m := c.find("", hasSingle)
	c.must(o.Hold(m, Outvoted))
	c.addConsumer(jetstream.ConsumerConfig{Durable: "single", Replicas: 1})
	if fetch(t.Context()) {
		t.Fatal("the consumer delivers although deliveries are withheld")
	}
	o.Release(m, Outvoted)
	servertest.RetryUntil(t, "the released consumer delivers", fetch)
}

func TestTheServerKeepsItsOwnState(t *testing.T) {
	c := newCluster(t)
	o, m := c.find("c", follows)
	stays := func(what string, why Reason, e effect, meanwhile func()) {
		c.must(o.Hold(m, why))
		meanwhile()
		o.Release(m, why)
		if !c.withholds(o, m, e) {
			t.Errorf("a release ends %s", what)
		}
		m.Node.SetObserver(false)
		m.Node.ResumeApply()
	}
	m.Node.SetObserver(true)
	stays("the server's observer mode", Fence, noLeading, func() {})
	c.must(m.Node.PauseApply())
	stays("the pause of a catch-up", Resyncing, noApplying, func() {})
	stays("a pause that was left to the server", Resyncing, noApplying, func() {
		c.must(o.Hold(m, Stranded))
		o.ReleaseKeepPaused(m, Stranded)
	})
	stays("the observer mode after a write error", Probation, noLeading, func() { c.setWriteErr(m, io.ErrShortWrite) })
	c.setWriteErr(m, nil)
	stays("the observer mode of a lame duck", Probation, noLeading, func() { o.RecordShutdown(LameDuck) })

	o, m = c.find("", hasSingle)
	stays("a user's pause", Outvoted, noDeliveries, func() {
		until := time.Now().Add(time.Hour)
		servertest.RetryUntil(t, "the user pauses the consumer", func(ctx context.Context) bool {
			_, err := c.js.PauseConsumer(ctx, "S", "single", until)
			return err == nil && c.single().PauseRemaining > time.Minute //nolint:contextcheck // it asks on its own
		})
	})
}

// setWriteErr takes a consumer. An exported method leads to the server's private type.
func (c *cluster) setWriteErr(m seam.Member, to error) {
	consumer := reflect.ValueOf(m).FieldByName("consumer").UnsafePointer()
	lookup, _ := reflect.TypeFor[*server.Account]().MethodByName("RestoreStream")
	consumers, _ := lookup.Type.Out(0).Elem().FieldByName("consumers")
	fields := reflect.NewAt(consumers.Type.Elem().Elem(), consumer).Elem()
	mu, errLock := seamtest.Field[sync.RWMutex](fields, "mu")
	werr, err := seamtest.Field[error](fields, "werr")
	c.must(errLock, err)
	mu.Lock()
	defer mu.Unlock()
	*werr = to
}

func TestNoHoldIsLeftBehind(t *testing.T) {
	c := newCluster(t)
	o, m := c.find("", leads)
	if err := o.Hold(m, Resyncing); err == nil || len(o.holds) > 0 || seam.IsApplyPaused(m.Node) {
		t.Errorf("a leader is paused for its healing: %v", err)
	}
	c.must(o.Hold(m, Probation), o.Hold(m, Restore))
	servertest.RetryUntil(t, "the stream is deleted", func(ctx context.Context) bool {
		_ = c.js.DeleteStream(ctx, "S") // an earlier attempt may have succeeded
		return m.StreamReplica().Closed() && m.Node.State() == server.Closed
	})
	c.must(o.Hold(seam.Member{Node: seam.MetaNode(o.srv)}, Fence))
	if len(o.holds) != 1 {
		t.Errorf("%d holds, want only that of the member that runs", len(o.holds))
	}
	o.Release(m, Probation)
	o.Release(m, Restore)
}
