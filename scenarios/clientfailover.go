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

// This file tests failover as applications experience it. Core NATS and JetStream clients (the "data plane") are
// connected to all three nodes. A follower of the R3 stream ORDERS is lost and returns, and then its leader. The lost
// node's clients must reconnect to another node, every client must be served again soon, and no consumer may skip a
// message.
//
// The steps record a history, and the claims are checked against that history after the run. Most of them limit a
// client's gap, which is its longest time without a successful operation or a delivery.

// Gap limits for builds that wait for Raft's election timeout, which is 4 to 9 s in nats-server.
const (
	// maxCoreGap applies to core NATS clients, which need no election and only have to reconnect.
	maxCoreGap = 6 * time.Second
	// maxFollowerLostGap allows for one election, because a stream follower may lead a consumer's Raft group.
	maxFollowerLostGap = 15 * time.Second
	// maxLeaderLostGap allows for more than one election.
	maxLeaderLostGap = 30 * time.Second
)

// fastGaps are the gap limits for builds with membershipd's fast failover, which replaces a lost leader without
// waiting for the election timeout.
type fastGaps struct {
	core, jetStream time.Duration
}

// fastGapsAfterKill returns 3 s for all clients. That is below the election timeout, so a build that waits for the
// timeout fails.
func fastGapsAfterKill(*engine.Run) fastGaps {
	return fastGaps{core: catalogue.FastKillGap, jetStream: catalogue.FastKillGap}
}

// fastGapsAfterFreeze returns longer limits, because a frozen node keeps its connections open and is detected only by
// its silence. Core NATS clients get 3.8 s. JetStream clients also wait for a new leader, so they get 3.1 s more than
// --failover-after, which is how long membershipd tolerates a silent leader.
func fastGapsAfterFreeze(r *engine.Run) fastGaps {
	return fastGaps{core: catalogue.FastSilenceGap, jetStream: catalogue.AdjustForFailover(r, catalogue.FastSilenceGap)}
}

const (
	// clientsPerKind is one client for each node. Each kind has at least that many clients.
	clientsPerKind = 3
	// strandedAfter applies at the end of a fault: a client that has had no success for this long has not failed
	// over, even if its gap is still within the limit.
	strandedAfter = 5 * time.Second
)

// clientKind is a kind of test client. Its clients are named after the prefix, as in "pub-1".
type clientKind struct {
	label     string // in the report
	prefix    string
	jetStream bool // false for core NATS
}

// clientKinds lists the clients whose gaps are checked. Responders are left out, because the requesters' gaps cover
// them. Do not reorder the list: 'chaos gate' derives the claims of a stored run again, and requires them to match.
var clientKinds = []clientKind{
	{label: "key-value", prefix: "kv", jetStream: true},
	{label: "ordered consumers", prefix: "ordered", jetStream: true},
	{label: "publishers", prefix: "pub", jetStream: true},
	{label: "pull consumers", prefix: "pull", jetStream: true},
	{label: "requesters", prefix: "req"},
	{label: "senders", prefix: "send"},
	{label: "subscribers", prefix: "sub"},
	{label: "watchers", prefix: "watch", jetStream: true},
}

// dataplaneFailovers returns one scenario that kills nodes (SIGKILL), and one that freezes them (SIGSTOP). They are
// separate because clients stay on the node that they fail over to: later faults could hit a node without clients.
func dataplaneFailovers() []engine.Scenario {
	return []engine.Scenario{
		dataplaneFailover("kill", "is killed", faults.Kill(), fastGapsAfterKill),
		dataplaneFailover("pause", "freezes", faults.Pause(), fastGapsAfterFreeze),
	}
}

// dataplaneFailover returns the scenario that injects a fault into a stream follower, and then into the stream leader.
func dataplaneFailover(
	name, verbPhrase string, fault faults.Constructor, fast func(*engine.Run) fastGaps,
) engine.Scenario {
	// A phase injects the fault, and keeps it active until every client is served again or its limit has passed. It
	// then ends the fault, and waits until all nodes are ready and all replicas are identical.
	follower := catalogue.Phase(name+"-follower", fault, catalogue.OrdersFollower())
	leader := catalogue.Phase(name+"-leader", fault, catalogue.OrdersLeader())
	return engine.Scenario{
		Name: "dataplane-" + name, Family: "dataplane-failover", Seconds: 20, Revision: 1,
		Doc: fmt.Sprintf("a stream follower %s, then the stream leader, with eight kinds of client connected: "+
			"every client fails over to another node, and consumers skip no message", verbPhrase),
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Observe: engine.Observe{
			HealthHz: engine.ChartHz, // few health polls: only the report's chart uses them
			// On simulated machines the clients normally send less. Here their pauses would then outlast a failover.
			MinDensity: 1,
		},
		Steps: func(p *engine.Plan) []engine.Step {
			steps := slices.Concat(
				// The gaps are measured from just before the fault. Late responses from the lost node must not count as
				// a failover, so each phase first waits for them.
				follower.StepsFromInjection(catalogue.AwaitInFlightReplies()),
				leader.StepsFromInjection(catalogue.AwaitInFlightReplies()),
				[]engine.Step{engine.Hold("last deliveries", 2*time.Second)},
			)
			// UnderLoad starts the cluster and the clients before the steps, and reads all data back after them.
			return catalogue.UnderLoad(withRecommendedClientSettings(p, dataplaneClients()), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return slices.Concat(
				gapClaims(r, follower, fast(r), maxFollowerLostGap),
				gapClaims(r, leader, fast(r), maxLeaderLostGap),
				dataplaneSafetyClaims(r),
			)
		},
	}
}

func dataplaneClients() []workload.Workload {
	kv := traffic.KV()
	// A request to a lost leader blocks its client until it times out. The default of 2 s would outlast a failover.
	kv.Timeout = 600 * time.Millisecond
	return []workload.Workload{
		// JetStream.
		traffic.Orders(), // publishers
		kv,
		traffic.PullConsumer(),
		&workload.OrderedConsumer{Target: traffic.OrdersStream, Clients: clientsPerKind},
		&workload.Watcher{Target: traffic.OrdersBucket, Clients: clientsPerKind},
		// Core NATS: publish-subscribe and request-reply.
		&workload.Subscribers{Clients: clientsPerKind},
		&workload.Senders{Clients: clientsPerKind, Rate: catalogue.CoreRate},
		&workload.Responders{Clients: clientsPerKind},
		&workload.Requesters{Clients: clientsPerKind, Rate: catalogue.CoreRate, Timeout: time.Second},
	}
}

// withRecommendedClientSettings gives membershipd's clients the retries and heartbeats that docs/clients.md recommends
// for a quick failover. It leaves the clients of plain nats-server unchanged, because they wait seconds for an
// election in any case.
func withRecommendedClientSettings(p *engine.Plan, clients []workload.Workload) []workload.Workload {
	if !p.Server().Promises(cluster.ServesDuringElections) {
		return clients
	}
	const heartbeat = 150 * time.Millisecond // a client recreates its consumer after two missed heartbeats
	for _, w := range clients {
		switch w := w.(type) {
		case *workload.KV:
			w.Repeat = true // retry unanswered requests
		case *workload.OrderedConsumer:
			w.Heartbeat = heartbeat
		case *workload.Watcher:
			w.Heartbeat = heartbeat
		}
	}
	return clients
}

// gapClaims limits the gaps during one phase: of all clients, of the lost node's core NATS clients, and of the lost
// node's JetStream clients. maxGap is the limit for all clients of a build without fast failover.
func gapClaims(r *engine.Run, phase catalogue.FaultPhase, fast fastGaps, maxGap time.Duration) []reports.Claim {
	core, jetStream := clientsOfLostNode(r, phase)
	if r.FastFailover() {
		return []reports.Claim{
			allClientsServed(phase, fast.jetStream),
			clientsFailOver(phase, "-core-moved", "Core NATS", core, fast.core),
			clientsFailOver(phase, "-jetstream-moved", "JetStream", jetStream, fast.jetStream),
		}
	}
	return []reports.Claim{
		allClientsServed(phase, maxGap),
		clientsFailOver(phase, "-core-moved", "Core NATS", core, maxCoreGap),
		// In the follower's phase, the first claim is stricter and covers these clients too.
		clientsFailOver(phase, "-jetstream-moved", "JetStream", jetStream, maxLeaderLostGap),
	}
}

func allClientsServed(phase catalogue.FaultPhase, maxGap time.Duration) reports.Claim {
	gaps := check.ClientGaps{
		Window:        phase.Window(),
		MaxGapSeconds: catalogue.Seconds(maxGap),
		EndSeconds:    strandedAfter.Seconds(),
		MinClients:    len(clientKinds) * clientsPerKind,
		Classes:       map[string][]string{}, // the report shows the gaps of each class
	}
	for _, kind := range clientKinds {
		gaps.Clients = append(gaps.Clients, kind.prefix)
		gaps.Classes[kind.label] = []string{kind.prefix}
	}
	return engine.Claim(phase.Name+"-served",
		fmt.Sprintf("Every client is served again within %g s.", gaps.MaxGapSeconds), gaps)
}

// clientsFailOver claims that the named clients are served again within maxGap. api says which API they use.
func clientsFailOver(
	phase catalogue.FaultPhase, idSuffix, api string, clients []string, maxGap time.Duration,
) reports.Claim {
	gaps := check.ClientGaps{
		Window:        phase.Window(),
		Clients:       clients,
		MaxGapSeconds: catalogue.Seconds(maxGap),
		EndSeconds:    strandedAfter.Seconds(),
	}
	if len(clients) == 0 {
		// An empty list would select all clients. A name that matches none makes the claim inconclusive instead.
		gaps.Clients = []string{"no client was connected"}
	}
	return engine.Claim(phase.Name+idSuffix,
		fmt.Sprintf("%s clients of the lost node (%s) fail over to another node within %g s.",
			api, strings.Join(clients, ", "), gaps.MaxGapSeconds),
		gaps)
}

// clientsOfLostNode returns the names of the clients that were connected to the phase's victim when the phase began.
func clientsOfLostNode(r *engine.Run, phase catalogue.FaultPhase) (core, jetStream []string) {
	nodeOf := map[string]cluster.NodeID{}
	r.Rec.Last(func(h *history.History) { // reads the history so far
		began, ok := h.Mark(phase.Name)
		if !ok {
			return
		}
		for _, event := range h.Conns { // connects and disconnects, oldest first
			if event.At <= began {
				nodeOf[event.Client] = cluster.NodeID(event.Node)
			}
		}
	})
	victims := r.Chosen[phase.Name]
	for _, client := range slices.Sorted(maps.Keys(nodeOf)) {
		prefix, _, _ := strings.Cut(client, "-")
		i := slices.IndexFunc(clientKinds, func(kind clientKind) bool { return kind.prefix == prefix })
		if i < 0 || !slices.Contains(victims, nodeOf[client]) {
			continue
		}
		if clientKinds[i].jetStream {
			jetStream = append(jetStream, client)
		} else {
			core = append(core, client)
		}
	}
	return core, jetStream
}

// dataplaneSafetyClaims claims that the failovers lost, duplicated and skipped nothing. The minimum counts keep an idle
// run from passing: below them, a claim is inconclusive.
func dataplaneSafetyClaims(r *engine.Run) []reports.Claim {
	const minAckedPublishes, minKVOps = 300, 200
	return []reports.Claim{
		traffic.StreamIntact(minAckedPublishes), // every acknowledged message is stored once, in order
		traffic.KVLinearizable(r, minKVOps),
		traffic.KVDurable(), // every key ends with its last acknowledged value

		// Kinds selects the deliveries to check. Clients has name prefixes, so that a client without any delivery is
		// checked too.
		engine.Claim("pull-consumer",
			"The pull consumer skips no message, and no message is redelivered after its ack was confirmed.",
			check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"pull"},
				MinClients: traffic.PullClients, MinDeliveries: 200, Complete: true}),
		engine.Claim("ordered-consumer", "The ordered consumers receive every message once and in order.",
			check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"ordered"}, Clients: []string{"ordered-"},
				MinClients: clientsPerKind, MinDeliveries: 200, Complete: true}),
		engine.Claim("kv-watcher", "The watchers receive revisions in order, up to the last value of every key.",
			check.Consumers{Target: traffic.OrdersBucket, Kinds: []string{"watch"}, Clients: []string{"watch-"},
				MinClients: clientsPerKind, MinDeliveries: 50,
				Complete: r.Plan.Revision >= 1, // stored runs of revision 0 were not checked for the last values
			}),

		// The cluster recovered after each fault, and its nodes have the same consumer state and the same messages.
		engine.ConsumersAgree(traffic.OrdersConsumer),
		engine.Converged(r),
		engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas),

		// The run was a valid test: the faults took effect, clients were active, and the data was read back.
		engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 800, MinBefore: 100, MinDuring: 100, MinAfter: 20,
			Drained: []string{traffic.OrdersStream, traffic.OrdersBucket}}),
	}
}
