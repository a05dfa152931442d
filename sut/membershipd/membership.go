package membershipd

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/founding"
	"github.com/unibus/unibus/sut/membershipd/internal/monitor"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/rendezvous"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/store"
)

// routeRefusedFor is how long after the last refusal the health endpoint reports it. Routes are
// tried again every second or so.
const routeRefusedFor = 10 * time.Second

// membership is the node's place in its cluster: how many nodes there are, how they meet, and who leads.
type membership struct {
	cfg  Config
	log  *slog.Logger
	eval *nodeHealth

	replicaTarget *streams.ReplicaTarget
	heartbeats    *monitor.Heartbeats
	founder       *founding.Founder
	vacancies     founding.SizeTracker // only the evaluator uses it
	routesChanged tick.Signal

	size         atomic.Int64                       // as far as this node knows
	joined       atomic.Bool                        // the node was ready once, with all others up
	routeRefused atomic.Pointer[time.Time]          // when another node last refused the password for routes
	meeting      atomic.Pointer[rendezvous.Meeting] // set while the node waits for the others before its first start
}

func newMembership(cfg Config, log *slog.Logger, eval *nodeHealth) *membership {
	return &membership{
		cfg: cfg, log: log, eval: eval, routesChanged: tick.NewSignal(),
		replicaTarget: streams.NewReplicaTarget(cfg.Replicas), heartbeats: monitor.NewHeartbeats(cfg.Name),
		founder: &founding.Founder{Name: cfg.Name, Routes: cfg.Routes, Advertise: cfg.ClusterAdvertise,
			NewCluster: cfg.NewCluster, Log: log},
	}
}

// findSize reads from the store how many members the cluster has. Before the first start, it has as
// many as there are routes.
func (m *membership) findSize(context.Context) error {
	_, size, err := store.Peers(m.cfg.DataDir)
	if err != nil || size == 0 { // nats-server then asks the other nodes, too
		size = len(m.cfg.Routes)
		if least := max(minClusterSize, m.cfg.Replicas); size < least {
			return fmt.Errorf("%w: --routes lists %s: the first start of a node needs all nodes of the cluster, "+
				"including this one, at least %d", ErrConfig, english.Plural(size, "node", ""), least)
		}
	}
	m.size.Store(int64(size))
	return nil
}

// clusterSize returns the number of members. It changes while the cluster runs.
func (m *membership) clusterSize() int { return int(m.size.Load()) }

// expectedMembers returns how many members the creation of buckets waits for. After a crash during the
// first start, the store counts only those that had joined by then.
func (m *membership) expectedMembers(s *embedded.Server) int {
	if js, err := s.NATS.Jsz(nil); err == nil && js.Streams == 0 {
		return max(m.clusterSize(), len(m.cfg.Routes))
	}
	return m.clusterSize()
}

// meet waits for the other nodes before the first start. met is false if ctx ended first. forming means that other
// nodes are empty too.
func (m *membership) meet(ctx context.Context, routeTLS *tls.Config) (met, forming bool, err error) {
	meeting := rendezvous.New(rendezvous.Config{Name: m.cfg.Name, Cluster: m.cfg.ClusterName,
		Listen: m.cfg.ClusterListen, Routes: m.cfg.Routes, Majority: m.cfg.NewCluster, TLS: routeTLS, Changed: m.eval.Kick})
	m.meeting.Store(meeting)
	defer m.meeting.Store(nil)
	m.eval.Kick()
	m.log.Info("the store is new: wait for the other nodes", "cluster_size", m.clusterSize(), "need", meeting.Need())
	met, err = meeting.Wait(ctx)
	return met, len(meeting.Present()) > 0, err
}

// attach follows the routes of a server that has not started yet.
func (m *membership) attach(events *seam.Events) {
	events.Joining = func() bool { return !m.joined.Load() }
	events.On(seam.RouteChanges, func(seam.Event) { m.routesChanged.Send() })
	events.On(seam.RouteAuthFailed, func(seam.Event) { m.routeRefused.Store(new(time.Now())) })
}

func (m *membership) newBootstrap(s *embedded.Server, js streams.Client) *streams.Bootstrap {
	return streams.NewBootstrap(js, m.log, m.eval.Facts, m.expectedMembers(s), m.replicaTarget, m.eval.Kick,
		func(peer string) error { return seam.AddPeer(s.NATS, streams.MetaGroup, peer) })
}

// start lets the node take part in elections, and in the creation of the control plane's buckets.
func (m *membership) start(ctx context.Context, tasks *supervisor.Group, r *runningParts) error {
	if err := r.leaver.Listen(ctx, r.Control); err != nil {
		return err
	}
	tasks.GoOrFail("heartbeats", func(ctx context.Context) error { return m.heartbeats.Run(ctx, r.Control) })
	tasks.GoOrFail("failover", func(ctx context.Context) error { return m.failOver(ctx, r) })
	tasks.GoOrFail("pulls in flight", func(ctx context.Context) error { return r.server.PullTracker.Run(ctx, r.System) })
	tasks.GoOrFail("replica target", func(ctx context.Context) error { return r.bootstrap.FollowSetting(ctx, r.Control) })
	tasks.Go("Raft heartbeats", r.server.CoalesceHeartbeats)
	tasks.Go("ports", r.server.GuardPorts)
	tasks.GoOrFail("founding", func(ctx context.Context) error {
		return m.founder.Run(ctx, r.server.NATS, r.server.Leadership, r.System)
	})
	tasks.Go("bootstrap", r.bootstrap.Run)
	return nil
}

// failOver replaces lost leaders at once, until ctx ends.
func (m *membership) failOver(ctx context.Context, r *runningParts) error {
	err := failover.Run(ctx, failover.Config{
		Server: r.server.NATS, SysConn: r.System, Log: m.log, RouteChanged: m.routesChanged, After: m.cfg.failoverAfter(),
		Passive:       !m.cfg.FastFailover || mutant.Planted == mutant.SlowFailover,
		SendHeartbeat: func(ask bool) { m.heartbeats.Send(r.Control, ask) },
		Leadership:    r.server.Leadership,
	})
	if err != nil {
		return fmt.Errorf("fast failover: %w", err)
	}
	return nil
}

// describe adds the facts that need no server.
func (m *membership) describe(f *health.Facts) {
	size := m.clusterSize()
	f.Node, f.ClusterSize, f.WantReplicas, f.NewCluster = m.cfg.Name, size, m.replicaTarget.For(size),
		m.founder.State(size)
	if at := m.routeRefused.Load(); at != nil {
		f.RouteRefused = time.Since(*at) < routeRefusedFor
	}
	if meeting := m.meeting.Load(); meeting != nil {
		f.Gathering, f.Peers = true, meeting.Present()
	}
}

// learnSize takes the size of the cluster from the observed meta group, and corrects the facts that depend on it.
func (m *membership) learnSize(f *health.Facts) {
	if f.Meta.Exists && !f.Meta.Fresh { // the members are known, and can change at any time
		m.size.Store(int64(f.Meta.Size))
		f.ClusterSize, f.WantReplicas = f.Meta.Size, m.replicaTarget.For(f.Meta.Size)
	}
	if members, incomplete := founding.JoinedMembers(f.Meta); incomplete { // replicas need nodes that the cluster knows
		f.WantReplicas = min(f.WantReplicas, members)
	}
}

// noteJoined ends the start: from then on, a closed route or port is an error at once.
func (m *membership) noteJoined(s *health.Snapshot) {
	if s.Ready && s.Quorum.Have >= s.Facts.ClusterSize {
		m.joined.Store(true)
	}
}

// followSize reacts to nodes that came or went: the users' streams gain or lose their space.
func (m *membership) followSize(s *embedded.Server, before, after *health.Snapshot) {
	m.vacancies.KeepSize(s.MetaGroup, after)
	if before.Facts.ClusterSize != after.Facts.ClusterSize {
		m.log.Info("the cluster has another size", "before", before.Facts.ClusterSize, "now", after.Facts.ClusterSize)
		go func() { s.LimitUsersStore(usersStore(m.cfg, m.clusterSize())) }()
	}
}
