package founding_test

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/founding"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestAllNodesAreMembersBeforeTheFirstElection(t *testing.T) {
	servers := withoutElections(t, 3)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	running.Go(func() {
		if err := new(founding.Founder).Run(ctx, servers[0], nil, nil); err != nil {
			t.Error(err)
		}
	})
	meta := seam.MetaNode(servers[0])
	for _, srv := range servers {
		servertest.WaitUntil(t, srv.Name()+" is a member",
			func() bool { return slices.Contains(meta.PeerNames(), srv.Node()) })
	}
}

// withoutElections starts a cluster whose nodes hear no votes, because each has its own system account.
func withoutElections(t *testing.T, size int) (servers []*server.Server) {
	for _, o := range servertest.Cluster(t, size, "") {
		o.Accounts, o.SystemAccount = []*server.Account{server.NewAccount(o.ServerName)}, o.ServerName
		o.Cluster.PoolSize = -1
		servers = append(servers, servertest.Start(t, o))
	}
	return servers
}
