package membershipd

import (
	"fmt"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
)

// findSize reads from the store how many members the cluster has. Before the first start, it has as
// many as there are routes.
func (d *Daemon) findSize() error {
	_, size, err := store.Peers(d.cfg.DataDir)
	if err != nil || size == 0 { // nats-server then asks the other nodes, too
		size = len(d.cfg.Routes)
		if least := max(minClusterSize, d.cfg.Replicas); size < least {
			return fmt.Errorf("%w: --routes lists %d nodes: the first start of a node needs all nodes of the cluster, "+
				"including this one, at least %d", ErrConfig, size, least)
		}
	}
	d.size.Store(int64(size))
	return nil
}

// clusterSize returns the number of members. It changes while the cluster runs.
func (d *Daemon) clusterSize() int { return int(d.size.Load()) }

// expectedMembers returns how many members the creation of buckets waits for. After a crash during the
// first start, the store counts only those that had joined by then.
func (d *Daemon) expectedMembers(srv *server.Server) int {
	if js, err := srv.Jsz(nil); err == nil && js.Streams == 0 {
		return max(d.clusterSize(), len(d.cfg.Routes))
	}
	return d.clusterSize()
}

// followSize lets users' streams have what the nodes that came or went have.
func (d *Daemon) followSize(srv *server.Server) {
	bus, err := srv.LookupAccount(streams.AccountBus)
	if err != nil {
		return // the server is stopping
	}
	limits := bus.JetStreamUsage().Limits
	limits.MaxStore = usersStore(d.cfg, d.clusterSize())
	if err := bus.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		d.log.Warn("cannot change the limit of users' streams", "error", err)
	}
}
