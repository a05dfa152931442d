package seam

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/loopback"
)

// metaPair starts two servers, and returns them once one leads the other.
func metaPair(ctx context.Context, t *testing.T) (leader, follower *server.Server) {
	t.Helper()
	port, err := loopback.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Release() })
	start := func(name string, routePort int) *server.Server {
		srv, err := server.NewServer(&server.Options{ServerName: name, Host: loopback.Host, Port: -1, NoSigs: true,
			JetStream: true, StoreDir: t.TempDir(), Routes: server.RoutesFromStr("nats://" + port.Addr),
			Cluster: server.ClusterOpts{Name: "pair", Host: loopback.Host, Port: routePort}})
		if err != nil {
			t.Fatal(err)
		}
		srv.Start()
		t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
		return srv
	}
	leader, follower = start("a", int(netip.MustParseAddrPort(port.Addr).Port())), start("b", -1)
	if !await.Until(ctx, 10*time.Millisecond, func() bool {
		leader, follower = follower, leader
		return leader.JetStreamIsLeader() && follower.JetStreamIsCurrent()
	}) {
		t.Fatal("no meta leader")
	}
	return leader, follower
}

func TestCoalescer(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	leader, follower := metaPair(ctx, t)
	beats := func(c *Coalescer, now time.Time) bool {
		groups := c.Beat(ctx, now)
		return groups > 0
	}
	c := &Coalescer{Server: leader}
	if beats(c, time.Now()) {
		t.Error("sent a heartbeat for a leader that has written since the last round")
	}
	if !await.Until(ctx, 10*time.Millisecond, func() bool { return beats(c, time.Now()) }) {
		t.Fatal("sent no heartbeat for an idle leader")
	}
	meta, marked := RaftNode(leader, metaGroup), c.last
	if beats(&Coalescer{Server: follower, last: time.Now()}, time.Now()) {
		t.Error("sent a heartbeat for a follower")
	}
	if beats(c, time.Now().Add(time.Hour)) {
		t.Error("sent a heartbeat for a leader that has read no answer for an hour")
	}
	leader.Shutdown()
	leader.WaitForShutdown()
	if raftActive.of(raftOf(meta)).Before(marked) {
		t.Error("the leader is not marked as active, and sends its own heartbeat too")
	}
}
