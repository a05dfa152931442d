//go:build long

package monitor

import (
	"context"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

const twoAccounts = `
accounts { CONTROL { jetstream: enabled, users: [{user: control}] }, SYS {} }
system_account: SYS
no_auth_user: control`

func TestTheObserverSeesLagAndStoppedNodes(t *testing.T) {
	t.Parallel()
	var servers []*server.Server
	for _, options := range servertest.Cluster(t, 3, twoAccounts) {
		servers = append(servers, servertest.Start(t, options))
	}
	replicated, single := streams.All()[0].Name, streams.All()[1].Name
	js := streams.Client{NC: servertest.Connect(t, servers[0])}
	for name, replicas := range map[string]int{replicated: 3, single: 1} {
		servertest.RetryUntil(t, "the stream exists", func(ctx context.Context) bool {
			return js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Replicas: replicas, MaxBytes: 1 << 20}) == nil
		})
	}
	observers := map[*server.Server]*Observer{}
	for _, srv := range servers {
		remote := NewRemote(streams.Client{NC: servertest.Connect(t, srv)})
		go remote.Run(t.Context())
		observers[srv] = NewObserver(srv.Name(), srv, remote, NewHeartbeats(srv.Name()),
			func(string, uint64) bool { return true })
	}
	var f health.Facts
	sees := func(srv *server.Server, what string, done func() bool) {
		t.Helper()
		servertest.WaitUntil(t, srv.Name()+" sees "+what, func() bool {
			f = health.Facts{}
			observers[srv].Observe(&f)
			return len(f.Peers) == 2 && len(f.Buckets) > 2 && done()
		})
	}
	var survivor *server.Server // it has no replica of the stream single
	for _, srv := range servers {
		sees(srv, "a healthy cluster", func() bool {
			b, s := f.Buckets[0], f.Buckets[1]
			return f.JetStream && f.Meta.Current && f.Peers[0].Connected && f.Peers[1].Connected &&
				b.Local && b.Replicas == 3 && b.Group.Current && b.Group.Size == 3 && b.MaxBytes == 1<<20 &&
				s.Replicas == 1 && s.Leader != "" && s.MaxBytes == 1<<20 && s.Local == (s.RemoteAge == health.Never)
		})
		if f.Peers[0].Age != health.Never || f.Buckets[2].RemoteAge != health.Never {
			t.Errorf("%s has heard of %+v and %+v", srv.Name(), f.Peers[0], f.Buckets[2])
		}
		if !f.Buckets[1].Local {
			survivor = srv
		}
	}

	// A follower that does not apply its log falls behind. One of three nodes follows in both groups.
	var lagging *server.Server
	servertest.WaitUntil(t, "a node pauses both logs", func() bool {
		return slices.ContainsFunc(servers, func(srv *server.Server) bool {
			stream, ok := seam.FindStream(srv, streams.AccountControl, replicated)
			lagging = srv
			return ok && !stream.Node().Leader() && seam.MetaNode(srv).PauseApply() == nil && stream.Node().PauseApply() == nil
		})
	})
	sees(lagging, "that it is behind", func() bool {
		// Each adds an entry to one of the logs. A request that fails is sent again at the next poll.
		_ = js.NC.Publish(replicated, nil)
		_ = js.NC.PublishRequest("$JS.API.STREAM.CREATE.NEW", "ignored", []byte(`{"name":"NEW"}`))
		return !f.Meta.Current && !f.Buckets[0].Group.Current
	})

	for _, srv := range servers {
		if srv != survivor {
			srv.Shutdown()
		}
	}
	sees(survivor, "that it is alone", func() bool {
		return !f.Peers[0].Connected && !f.Peers[1].Connected && f.Meta.MemberAge[f.Peers[0].Name] == health.Never &&
			f.Buckets[1].RemoteAge > health.SeenLimit
	})
}
