package scenarios

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	// Longest times without a success.
	coreGap       = 6 * time.Second  // core NATS clients need another node only
	nodeLostGap   = 15 * time.Second // consumers of the lost node need an election too
	leaderLostGap = 30 * time.Second

	// dataplaneStranded is how many seconds at the end of a window a client may be without a success.
	dataplaneStranded = 5

	eachKind = 3 // clients of each kind
)

// clientKinds groups clients for the figures, by the start of their names. A responder only serves
// others.
var clientKinds = map[string][]string{
	"publishers": {"pub"}, "key-value": {"kv"}, "pull consumers": {"pull"}, "ordered consumers": {"ordered"},
	"watchers": {"watch"}, "subscribers": {"sub"}, "senders": {"send"}, "requesters": {"req"},
}

// dataplaneFailovers take a node away from clients of every kind. Clients stay on the node that
// they fail over to, so killing and freezing are two scenarios: the victim always has clients.
func dataplaneFailovers() []engine.Scenario {
	return []engine.Scenario{dataplaneFailover("kill", "is killed", faults.Kill(), gapsOfKill),
		dataplaneFailover("pause", "freezes", faults.Pause(), gapsOfFreeze)}
}

// fastGaps returns the bounds of a build with fast failover. Core NATS clients wait for no election.
type fastGaps func(r *engine.Run) (core, jetstream time.Duration)

func gapsOfKill(*engine.Run) (core, jetstream time.Duration) {
	return catalogue.FastKillGap, catalogue.FastKillGap
}

func gapsOfFreeze(r *engine.Run) (core, jetstream time.Duration) {
	return catalogue.FastSilenceGap, catalogue.AdjustForFailover(r, catalogue.FastSilenceGap)
}

func dataplaneFailover(name, what string, fault faults.Constructor, fast fastGaps) engine.Scenario {
	follower, leader := catalogue.Phase(name+"-follower", fault, catalogue.OrdersFollower()),
		catalogue.Phase(name+"-leader", fault, catalogue.OrdersLeader())
	return engine.Scenario{
		Name: "dataplane-" + name, Family: "dataplane-failover", Seconds: 20,
		// With fewer operations, the pauses between them are longer than a failover.
		Observe: engine.Observe{HealthHz: catalogue.ChartHz, MinDensity: 1},
		Doc: fmt.Sprintf("a stream follower %s, then the stream leader, with eight kinds of client connected: "+
			"every client fails over to another node, and consumers skip no message", what),
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			return catalogue.UnderLoad(failingOverQuickly(p, dataplaneClients()), slices.Concat(
				follower.StepsFromInjection(catalogue.AwaitInFlightReplies()),
				leader.StepsFromInjection(catalogue.AwaitInFlightReplies()),
				[]engine.Step{engine.Hold("last deliveries", 2*time.Second)})...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs := slices.Concat(failoverClaims(r, follower, fast, nodeLostGap),
				failoverClaims(r, leader, fast, leaderLostGap))
			return append(cs, traffic.StreamIntact(300), traffic.KVLinearizable(r, 200), traffic.KVDurable(),
				engine.Claim("pull-consumer",
					"The pull consumer skips no message, and no message is redelivered after its ack was confirmed.",
					check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"pull"}, MinClients: traffic.PullClients,
						MinDeliveries: 200, Complete: true}),
				engine.Claim("ordered-consumer", "The ordered consumers receive every message once and in order.",
					check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"ordered"}, Clients: []string{"ordered-"},
						MinClients: eachKind, MinDeliveries: 200, Complete: true}),
				engine.Claim("kv-watcher", "The watchers receive revisions in order, up to the last value of every key.",
					check.Consumers{Target: traffic.OrdersBucket, Kinds: []string{"watch"}, Clients: []string{"watch-"},
						MinClients: eachKind, MinDeliveries: 50}),
				engine.ConsumersAgree(traffic.OrdersConsumer), engine.Converged(r),
				engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 800, MinBefore: 100, MinDuring: 100, MinAfter: 20,
					Drained: []string{traffic.OrdersStream, traffic.OrdersBucket}}))
		},
	}
}

func dataplaneClients() []workload.Workload {
	kv := traffic.KV()
	kv.Timeout = 600 * time.Millisecond
	return []workload.Workload{
		traffic.Orders(), kv, traffic.PullConsumer(),
		&workload.OrderedConsumer{Target: traffic.OrdersStream, Clients: eachKind},
		&workload.Watcher{Target: traffic.OrdersBucket, Clients: eachKind},
		&workload.Subscribers{Clients: eachKind}, &workload.Senders{Clients: eachKind, Rate: catalogue.CoreRate},
		&workload.Responders{Clients: eachKind},
		&workload.Requesters{Clients: eachKind, Rate: catalogue.CoreRate, Timeout: time.Second},
	}
}

// failingOverQuickly sets clients of membershipd up as docs/clients.md recommends. Those of plain
// nats-server would gain nothing: its elections take seconds.
func failingOverQuickly(p *engine.Plan, clients []workload.Workload) []workload.Workload {
	if !p.Server().Promises(cluster.ServesDuringElections) {
		return clients
	}
	const heartbeat = 150 * time.Millisecond
	for _, w := range clients {
		switch w := w.(type) {
		case *workload.KV:
			w.Repeat = true
		case *workload.OrderedConsumer:
			w.Heartbeat = heartbeat
		case *workload.Watcher:
			w.Heartbeat = heartbeat
		}
	}
	return clients
}

// failoverClaims are about all clients, and about those that were connected to the lost node.
func failoverClaims(r *engine.Run, p catalogue.FaultPhase, fast fastGaps, usualGap time.Duration) []reports.Claim {
	fastCore, fastGap := fast(r)
	maxGap, maxCore, maxMoved := catalogue.LimitForBuild(r, fastGap, usualGap),
		catalogue.LimitForBuild(r, fastCore, coreGap), catalogue.LimitForBuild(r, fastGap, leaderLostGap)
	core, jetstream := clientsOn(r, p.Name)
	gaps := func(id, text string, maxGap time.Duration, clients []string) reports.Claim {
		c := check.ClientGaps{Window: p.Window(), Clients: clients, MaxGapSeconds: catalogue.Seconds(maxGap),
			EndSeconds: dataplaneStranded}
		if len(clients) == 0 { // an empty list means all clients; the claim must be inconclusive instead
			c.Clients = []string{"no client was connected"}
		}
		return engine.Claim(p.Name+id, text, c)
	}
	allClients := slices.Sorted(maps.Keys(clientKinds))
	var prefixes []string
	for _, kind := range allClients {
		prefixes = append(prefixes, clientKinds[kind]...)
	}
	all := check.ClientGaps{Window: p.Window(), MaxGapSeconds: catalogue.Seconds(maxGap),
		EndSeconds: dataplaneStranded,
		MinClients: len(prefixes) * eachKind, Clients: prefixes, Classes: clientKinds}
	return []reports.Claim{
		engine.Claim(p.Name+"-served", fmt.Sprintf("Every client is served again within %g s.", all.MaxGapSeconds), all),
		gaps("-core-moved", fmt.Sprintf("Core NATS clients of the lost node (%s) fail over to another node within %g s.",
			strings.Join(core, ", "), catalogue.Seconds(maxCore)), maxCore, core),
		gaps("-jetstream-moved", fmt.Sprintf("JetStream clients of the lost node (%s) fail over to another node within %g s.",
			strings.Join(jetstream, ", "), catalogue.Seconds(maxMoved)), maxMoved, jetstream),
	}
}

// clientsOn lists the clients that were connected to the victim of a phase when it began.
func clientsOn(r *engine.Run, phase string) (core, jetstream []string) {
	on := map[string]string{}
	r.Rec.Last(func(h *history.History) {
		at, ok := h.Mark(phase)
		if !ok {
			return
		}
		for _, c := range h.Conns {
			if c.At <= at {
				on[c.Client] = c.Node
			}
		}
	})
	for _, client := range slices.Sorted(maps.Keys(on)) {
		prefix, _, _ := strings.Cut(client, "-")
		switch {
		case !slices.Contains(r.Chosen[phase], cluster.NodeID(on[client])):
		case slices.Contains([]string{"sub", "send", "req"}, prefix):
			core = append(core, client)
		case slices.Contains([]string{"pub", "kv", "pull", "ordered", "watch"}, prefix):
			jetstream = append(jetstream, client)
		}
	}
	return core, jetstream
}
