package generate

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file has the random operations that change which nodes lead or store a stream. They ignore errors, because every
// reply is recorded in the history, which is checked after the run. Features and operations are picked at random in
// proportion to their weights.

func peerFeatures() []Feature {
	return []Feature{
		{Name: "stepdown", Doc: "leaders of streams step down", Weight: 4},
		{Name: "meta_stepdown", Doc: "the meta leader steps down, if the run has a user in the system account", Weight: 2},
		{Name: "scale", Doc: "streams get more or fewer replicas", Weight: 4},
		{Name: "move", Doc: "streams move to other nodes or clusters, and some moves are cancelled", Weight: 3},
		{Name: "peer_remove", Doc: "a stream loses a replica, if another node can take it", Weight: 2},
	}
}

func peerOperations() []operation {
	replicated := func(s stream) bool { return s.Replicas > 1 }
	return []operation{
		{name: "step down", feature: "stepdown", weight: 2, do: onRandomStream(replicated, (*actor).stepDown)},
		{name: "meta step down", feature: "meta_stepdown", weight: 1, do: func(ctx context.Context, a *actor) {
			if a.systemActor != nil && a.nodeCount() > 1 {
				_ = a.systemActor.api(ctx, "META.LEADER.STEPDOWN", nil)
			}
		}},
		{name: "scale", feature: "scale", weight: 2,
			do: onRandomStream(everyStream, func(a *actor, ctx context.Context, s stream) {
				s.Replicas = a.anyReplicas()
				_ = a.update(ctx, s.StreamConfig)
			})},
		{name: "move", feature: "move", weight: 1, do: onRandomStream(everyStream, (*actor).move)},
		{name: "remove peer", feature: "peer_remove", weight: 1, do: onRandomStream(replicated, (*actor).removePeer)},
	}
}

// connectSystemActor connects to the system account, if the run has a user there and an enabled feature needs it.
func (a *actor) connectSystemActor(ctx context.Context) (err error) {
	_, hasSystemUser := a.env.Users[workload.SystemAccount]
	managesCluster := a.nodeCount() > 1 && (a.featureEnabled("meta_stepdown") || a.featureEnabled("move"))
	if hasSystemUser && (a.featureEnabled("monitoring") || managesCluster) {
		scope := a.env.Scope()
		scope.Account = workload.SystemAccount
		a.systemActor, err = a.connect(ctx, scope, 1) // 1 is the index of the node to connect to
	}
	return err
}

// homeCluster returns the cluster that stores the streams unless they are placed elsewhere. That is the cluster of the
// clients' JetStream domain, or else the first with JetStream that they connect to, or else the first non-leaf cluster.
func (w *world) homeCluster() cluster.Site {
	t := w.env.Cluster.Spec().Layout()
	domain := w.env.Scope().Domain
	for _, site := range t.Clusters {
		if domain != "" && site.Domain == domain {
			return site
		}
	}
	for _, n := range w.env.Nodes() {
		if site, ok := t.SiteOf(n.ID()); ok && site.HasJetStream() {
			return site
		}
	}
	return t.Hubs()[0]
}

// nodeCount returns the number of nodes in the home cluster.
func (w *world) nodeCount() int {
	return max(1, len(w.env.In(workload.Scope{At: w.homeCluster().Name}).Nodes()))
}

// defaultReplicas returns the replica count for streams that do not get a random one.
func (w *world) defaultReplicas() int { return min(3, w.nodeCount()) }

func (a *actor) anyReplicas() int { return min(oneOf(a, 1, 1, 2, 3, 3, 5, 5), a.nodeCount()) }

// anyPeer returns a random node that has a replica of s, and the number of replicas. It returns 0 replicas if the
// request fails or the stream has no leader.
func (a *actor) anyPeer(ctx context.Context, s stream) (peer string, peers int) {
	info, err := a.streamInfo(ctx, s.Name, streamInfoRequest{})
	if err != nil || info.Cluster == nil || info.Cluster.Leader == "" {
		return "", 0
	}
	names := []string{info.Cluster.Leader}
	for _, r := range info.Cluster.Replicas {
		names = append(names, r.Name)
	}
	return pick(a.rand, names), len(names)
}

// stepDown asks the leader of s to step down. Sometimes it names a preferred successor, which needs nats-server 2.11.
func (a *actor) stepDown(ctx context.Context, s stream) {
	var body []byte
	if a.versionAtLeast(v211) && a.oneIn(3) {
		peer, _ := a.anyPeer(ctx, s)
		body = encode(map[string]map[string]string{"placement": {"preferred": peer}})
	}
	_ = a.api(ctx, "STREAM.LEADER.STEPDOWN."+s.Name, body)
}

// move places s in a random cluster, moves it off one of its nodes, or cancels a move.
func (a *actor) move(ctx context.Context, s stream) {
	spec := a.env.Cluster.Spec()
	hubs := spec.Layout().Hubs() // the clusters that are not leaf clusters
	// A server with a control API, which is membershipd, reserves moves for that API.
	canMove := a.systemActor != nil && a.nodeCount() > 1 && !spec.Build.Kind.Server().HasControlAPI()
	switch name := a.env.Account() + "." + s.Name; {
	case len(hubs) > 1 && a.homeCluster().LeafOf == "" && a.oneIn(2):
		s.Placement = &jetstream.Placement{Cluster: pick(a.rand, hubs).Name}
		_ = a.update(ctx, s.StreamConfig)
	case canMove && a.oneIn(4):
		_ = a.systemActor.api(ctx, "ACCOUNT.STREAM.CANCEL_MOVE."+name, nil)
	case a.versionAtLeast(v215) && a.oneIn(3):
		if peer, peers := a.anyPeer(ctx, s); peers > 0 {
			_ = a.api(ctx, "STREAM.PEER.EVACUATE."+s.Name, encode(map[string]string{"peer": peer}))
		}
	case canMove:
		if peer, peers := a.anyPeer(ctx, s); peers > 0 {
			_ = a.systemActor.api(ctx, "ACCOUNT.STREAM.MOVE."+name, encode(map[string]string{"server": peer}))
		}
	}
}

// removePeer removes a replica of s, if s has at least three and a spare node exists. It does so at most once per
// stream: the replica is dropped immediately, so two removals could destroy a majority.
func (a *actor) removePeer(ctx context.Context, s stream) {
	peer, peers := a.anyPeer(ctx, s)
	if peers < 3 || peers >= a.nodeCount() {
		return
	}
	if _, again := a.peerRemoved.LoadOrStore(s.Name, true); !again {
		_ = a.api(ctx, "STREAM.PEER.REMOVE."+s.Name, encode(map[string]string{"peer": peer}))
	}
}
