package founding_test

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/loopback"
	"github.com/unibus/unibus/sut/membershipd/internal/founding"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestAllNodesAreMembersBeforeTheFirstElection(t *testing.T) {
	servers := withoutElections(t, 3)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	running.Go(func() {
		if err := new(founding.Founder).Run(ctx, servers[0], nil); err != nil {
			t.Error(err)
		}
	})
	meta := seam.MetaNode(servers[0])
	for _, srv := range servers {
		if !await.Until(ctx, 20*time.Millisecond, func() bool { return slices.Contains(meta.PeerNames(), srv.Node()) }) {
			t.Errorf("%s is no member", srv.Name())
		}
	}
}

// withoutElections starts a cluster whose nodes hear no votes, because each has its own system account.
func withoutElections(t *testing.T, size int) (servers []*server.Server) {
	ports, err := loopback.ReserveAll(size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = loopback.ReleaseAll(ports) })
	for i, own := range ports {
		name := fmt.Sprint("n", i)
		o := &server.Options{ServerName: name, Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, NoSigs: true,
			StoreDir: t.TempDir(), Accounts: []*server.Account{server.NewAccount(name)}, SystemAccount: name}
		o.Cluster = server.ClusterOpts{Name: "c", Host: o.Host, Port: int(netip.MustParseAddrPort(own.Addr).Port()),
			PoolSize: -1}
		for _, p := range ports {
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats", Host: p.Addr})
		}
		srv, err := server.NewServer(o)
		if err != nil {
			t.Fatal(err)
		}
		srv.Start()
		t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
		servers = append(servers, srv)
	}
	return servers
}
