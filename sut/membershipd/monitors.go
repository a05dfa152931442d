package membershipd

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/monitor"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
)

// monitors observe the running server and the other nodes. They supply the data for this node's health and status.
type monitors struct {
	remote    *monitor.Remote    // asks the leaders of streams that have no replica on this node
	peerStats *monitor.PeerStats // asks a peer for its statistics as soon as a route to it is up
	observer  *monitor.Observer  // fills in the health facts about Raft groups and peers
	census    *monitor.Census    // the state of this node's stream and consumer replicas
	space     *monitor.Space     // how near the node is to its limits
	probe     *monitor.Prober    // writes to a bucket regularly, to prove that there is a quorum
	backup    *backupTime        // when the last backup was made
}

// newMonitors creates the monitors of the node self, without starting them. The census and the probe call eval.Kick to
// have the node's health evaluated again.
func newMonitors(s *embedded.Server, conns embedded.Conns, self monitor.NodeRecord, dataDir string,
	beats *monitor.Heartbeats, eval *nodeHealth, log *slog.Logger) monitors {
	js := streams.Client{NC: conns.Control}
	remote, peerStats := monitor.NewRemote(js), monitor.NewPeerStats(conns.System)
	return monitors{
		remote: remote, peerStats: peerStats, backup: &backupTime{},
		observer: monitor.NewObserver(self.Name, s.NATS, remote, beats, peerStats.Reported),
		census:   monitor.NewCensus(s.NATS, log, eval.peersUp, eval.Kick),
		space:    monitor.NewSpace(s.NATS, dataDir, log),
		// The callback runs after each successful write, which may be what an unready node has been waiting for.
		probe: monitor.NewProber(js, log, self, func() {
			if !eval.ready() {
				eval.Kick()
			}
		}),
	}
}

// startMonitors runs the monitors in the background. An error of a task that is started with GoOrFail stops the node.
func (m monitors) startMonitors(tasks *supervisor.Group, s *embedded.Server, js streams.Client) {
	tasks.GoOrFail("statistics of peers", func(ctx context.Context) error {
		return m.peerStats.Run(ctx, func() []*server.RouteInfo { return streams.Routes(s.NATS) })
	})
	tasks.Go("remote buckets", m.remote.Run)
	tasks.GoOrFail("census", m.census.Run)
	tasks.GoOrFail("space", m.space.Run)
	tasks.Go("time of the last backup", func(ctx context.Context) { m.backup.follow(ctx, js) })
	tasks.Go("quorum probe", m.probe.Run)
}

// nodeRecord returns the record about this node that the quorum probe writes to the nodes bucket.
func nodeRecord(cfg Config, publicKey string, started time.Time) monitor.NodeRecord {
	return monitor.NodeRecord{Name: cfg.Name, PublicKey: publicKey, Version: cfg.Version, Started: started.UTC(),
		Client: cmp.Or(cfg.ClientAdvertise, cfg.ClientListen), Cluster: cmp.Or(cfg.ClusterAdvertise, cfg.ClusterListen)}
}
