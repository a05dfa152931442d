package scenarios

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file tests one node of three that runs without its peers. The nodes run membershipd, a daemon that embeds
// nats-server. A lone node has no Raft quorum, so it must acknowledge no write, and its health endpoints must say so.
// The claims call those endpoints probes:
//
//	"ready"    /healthz  a write can reach a quorum  must fail
//	"traffic"  /readyz   for load balancers          must fail
//	"live"     /livez    the process runs            must succeed, or a supervisor would restart the node in vain
//
// The steps record a history, in which a mark names a moment. The claims are checked against that history after the
// run, each over the whole run or over the window between two marks. Their minimum counts (MinOps, MinHz and so on)
// keep an idle run from passing: below them, a claim is inconclusive. MinBefore, MinDuring and MinAfter count the
// operations before, during and after the fault that removes the peers.
//
// Three helpers recur:
//   - waitfor.Evidence(mark) comes before that mark is set. It waits until the claims whose window ends there have
//     enough evidence to be decided.
//   - engine.Converge waits until all nodes are ready, and all replicas are current and identical.
//   - catalogue.WithStartTurn makes its steps take turns with the node starts of other test clusters on this machine.

const (
	// startedAloneFor is how long a node is watched after it starts without a quorum. It exceeds nats-server's election
	// timeout of 4 to 9 s. No more is needed, because a node that has just started has no leadership to lose.
	startedAloneFor = 10 * time.Second
	// leftAloneFor is how long a node is watched after its peers are killed. It must expose a node that reports ready
	// again later, as nats-server up to 2.15.2 does after 6.5 to 17.6 s.
	leftAloneFor = 20 * time.Second
	// peersFrozenFor is how long both peers are frozen. It outlasts the election timeout, and the 5 s that the node has
	// to notice the loss of its quorum.
	peersFrozenFor = 12 * time.Second

	// firstResponseTimeout is how long the steps wait for a node that has just started to respond on /livez.
	firstResponseTimeout = 30 * time.Second
	// livenessGrace is the time at the beginning of a window in which /livez may fail, unless the history shows when
	// the node first responded.
	livenessGrace = 10 * time.Second
)

// loneNodes returns the scenarios in which one node runs without its peers.
func loneNodes() []engine.Scenario {
	return []engine.Scenario{
		loneNode("n1"), loneNode("n2"), loneNode("n3"), LoneLeader(), frozenPeers(), loneNodeControl(),
	}
}

// loneNode returns the scenario in which a node is alone three times: on the cluster's first start, on a restart of
// the cluster, and after both peers are killed.
func loneNode(id cluster.NodeID) engine.Scenario {
	var peers []cluster.NodeID // in the order in which they start; set by Steps, which runs before Claims
	return engine.Scenario{
		Name: "lone-node-" + string(id), Family: "lone-node", Only: cluster.Membershipd, Seconds: 75,
		Doc: fmt.Sprintf("%s runs without its peers, on its first start, after a cluster restart and after both peers are "+
			"killed: it does not report ready or acknowledge writes while it is alone", id),
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Observe: engine.Observe{ChecksProbe: func(node cluster.NodeID, _ string) bool { return node == id }},
		Steps: func(p *engine.Plan) []engine.Step {
			peers = p.Others(id)
			p.Rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
			return slices.Concat(
				firstStartAlone(id, peers[0], peers[1]),
				restartAlone(id, peers[0], peers[1]),
				killPeers(faults.Nodes(peers...)),
			)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			node, second := string(id), string(peers[0])
			return slices.Concat(
				firstStartAloneClaims(r, node, second),
				restartAloneClaims(r, node, second),
				peersKilledClaims(r, node),
				loneNodeDataClaims(r),
			)
		},
	}
}

// firstStartAlone returns steps that start the nodes one by one with empty stores. The marks "empty-alone",
// "empty-second" and "empty-third" precede the three starts.
func firstStartAlone(first, second, third cluster.NodeID) []engine.Step {
	// No stream can be created yet, so the first clients write to membershipd's settings through its control API.
	settingsClients := &workload.Control{Clients: traffic.ControlClients, Keys: traffic.ControlKeys, Rate: 4}
	return slices.Concat(
		[]engine.Step{
			engine.Mark("empty-alone"), startNode(first), markFirstResponse(first, "empty-alone"),
			engine.StartLoad(settingsClients),
			engine.Hold("alone on an empty store", startedAloneFor),
			waitfor.Evidence("empty-second"),
		},
		catalogue.WithStartTurn(
			engine.Mark("empty-second"), startNode(second), markFirstResponse(second, "empty-second")),
		[]engine.Step{
			engine.Hold("two of three on empty stores", startedAloneFor),
			waitfor.Evidence("empty-third"),
		},
		catalogue.WithStartTurn(
			engine.Mark("empty-third"), startNode(third), engine.Converge("third node on empty stores")),
		// Add publishers, and store some messages and a setting for the restart to find.
		[]engine.Step{engine.StartLoad(traffic.Orders()), engine.MoreOps(150), engine.MoreWrites(traffic.Settings, 1)},
	)
}

func firstStartAloneClaims(r *engine.Run, node, second string) []reports.Claim {
	alone := engine.Window("empty-alone", "empty-second")
	twoNodes := engine.Window("empty-second", "empty-third")
	return []reports.Claim{
		catalogue.NeverReady("never-ready-empty",
			"When started alone with an empty store, the node never reports ready.",
			check.HealthCheck{Nodes: []string{node}, Window: alone, ReasonContains: catalogue.NoQuorumReasons}),
		staysLive(r, "live-empty", node, alone),
		// A new cluster needs all its nodes, so these two claims also cover the time with two of them.
		catalogue.RefusesWrites("no-ack-empty", "When started alone with an empty store, the node acknowledges no write.",
			engine.Window(alone.From, twoNodes.To)),
		catalogue.NeverReady("never-ready-two-empty",
			"With two of three nodes on empty stores, neither reports ready, because a new cluster needs all nodes.",
			check.HealthCheck{Nodes: []string{node, second}, Window: twoNodes, ReasonContains: []string{"first start"}}),
	}
}

// restartAlone returns steps that stop the cluster after it has run, and start the nodes one by one with their data.
// The marks "ran-alone", "ran-second" and "ran-third" precede the three starts.
func restartAlone(first, second, third cluster.NodeID) []engine.Step {
	return slices.Concat(
		[]engine.Step{engine.StopAll(syscall.SIGTERM)},
		catalogue.WithStartTurn(engine.Mark("ran-alone"), startNode(first), markFirstResponse(first, "ran-alone")),
		[]engine.Step{
			engine.Hold("alone after the cluster had run", startedAloneFor),
			waitfor.Evidence("ran-second"),
		},
		catalogue.WithStartTurn(
			engine.Mark("ran-second"), startNode(second), waitfor.Evidence("ran-third"),
			engine.Mark("ran-third"), startNode(third), engine.Converge("third node after the cluster had run"),
		),
	)
}

func restartAloneClaims(r *engine.Run, node, second string) []reports.Claim {
	alone := engine.Window("ran-alone", "ran-second")
	twoNodes := engine.Window("ran-second", "ran-third")
	// The limit is 30 s, which allows for an election or two. A membershipd that campaigns without waiting for
	// the election timeout ("fast failover") gets 10 s, mostly for the node's start on a busy machine.
	maxRecovery := catalogue.LimitForBuild(r, catalogue.FastWriteRecovery, catalogue.MaxWriteRecovery)
	return []reports.Claim{
		catalogue.NeverReady("never-ready-after-run",
			"When restarted alone, the node never reports ready.",
			check.HealthCheck{Nodes: []string{node}, Window: alone, ReasonContains: catalogue.NoQuorumReasons}),
		staysLive(r, "live-after-run", node, alone),
		catalogue.RefusesWrites("no-ack-after-run", "When restarted alone, the node acknowledges no write.", alone),
		// Unlike on the first start, two nodes are enough.
		engine.Claim("writes-return", "Once a second node is up, writes to the stream succeed again.",
			check.Availability{Window: twoNodes, Targets: []string{traffic.OrdersStream},
				WithinSeconds: maxRecovery.Seconds(), MinOK: 10}),
		engine.Claim("two-ready", "Once a second node is up, both nodes report ready.",
			check.HealthCheck{Probe: "ready", Nodes: []string{node, second}, Window: twoNodes,
				Want: check.WantEnds200, MinHz: catalogue.MinPollHz}),
	}
}

// killPeers returns steps that kill two nodes, restart them, and end the run. The third node is alone during
// [peersGone].
func killPeers(peers faults.Selector) []engine.Step {
	return slices.Concat(
		[]engine.Step{
			engine.Inject("peers-killed", faults.Kill(), peers),
			engine.Mark(peersGone.From),
			engine.Hold("alone after both peers were killed", leftAloneFor),
			engine.Mark(peersGone.To),
		},
		catalogue.WithStartTurn(engine.Heal("peers-killed"), engine.Converge("the peers are back")),
		finishAndReadBack(),
	)
}

// peersGone is the window in which a node has been left alone: its peers are dead or frozen.
var peersGone = engine.Window("left", "left-end")

func peersKilledClaims(r *engine.Run, node string) []reports.Claim {
	grace := catalogue.QuorumGrace.Seconds()
	return []reports.Claim{
		catalogue.NeverReady("never-ready-left", "Within 5 s of losing its peers, the node stops reporting ready.",
			check.HealthCheck{Nodes: []string{node}, Window: peersGone, GraceSeconds: grace,
				ReasonContains: catalogue.NoQuorumReasons}),
		engine.Claim("out-of-rotation", "Within 5 s of losing its peers, the node fails the health check for load balancers.",
			check.HealthCheck{Probe: "traffic", Nodes: []string{node}, Window: peersGone, GraceSeconds: grace,
				Want: check.WantNever200, MinHz: catalogue.MinPollHz}),
		staysLive(r, "live-left", node, peersGone),
		catalogue.RefusesWrites("no-ack-left", "After losing its peers, the node acknowledges no new write.", peersGone),
	}
}

// loneNodeDataClaims claims that the cluster recovered each time with all acknowledged writes.
func loneNodeDataClaims(r *engine.Run) []reports.Claim {
	const minAckedPublishes = 100
	claims := []reports.Claim{
		traffic.StreamIntact(minAckedPublishes), // every acknowledged message is stored once, in order
		engine.Converged(r),                     // every Converge step succeeded
		engine.ReplicasAgree(traffic.OrdersReplicas, traffic.SettingsReplicas),
		// The run was a valid test: the faults took effect, clients were active, and the data was read back.
		engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 50, MinDuring: 30, MinAfter: 20,
			Drained: []string{traffic.OrdersStream, traffic.Settings}}),
	}
	// The settings are linearizable, keep their last acknowledged values, and have a complete audit trail.
	return append(claims, traffic.SettingsClaims(r)...)
}

// LoneLeader returns the scenario that kills both peers of the meta leader. A leader is the hardest case: a follower
// notices that its leader is gone, but plain nats-server's leader reports ready for another 10 to 20 s.
func LoneLeader() engine.Scenario {
	return engine.Scenario{
		Name: "lone-node-leader", Family: "lone-node", Seconds: 30, Load: engine.Light,
		Doc: "both peers of the meta leader are killed: the leader does not report ready or acknowledge writes " +
			"while it is alone",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{
				engine.StartAll(),
				engine.Converge("first start"),
				engine.StartLoad(traffic.Orders()),
				engine.MoreOps(100),
				engine.Choose("survivor", faults.MetaLeader()),         // remembers the node under this name
				traffic.MakeLeaderOf("survivor", traffic.OrdersStream), // only a stream leader could acknowledge a write
			}
			return append(steps, killPeers(engine.NotChosen("survivor"))...)
		},
		Claims: loneLeaderClaims,
	}
}

func loneLeaderClaims(r *engine.Run) []reports.Claim {
	const minAckedPublishes = 80
	var reasons []string // plain nats-server does not promise a reason
	if r.Plan.Server().Promises(cluster.ReadyNeedsQuorum) {
		reasons = catalogue.NoQuorumReasons
	}
	return []reports.Claim{
		survivorNotReady(r, reasons),
		catalogue.RefusesWrites("no-ack-left", "No new write is acknowledged without a quorum.", peersGone),
		traffic.StreamIntact(minAckedPublishes),
		engine.Converged(r),
		engine.ReplicasAgree(traffic.OrdersReplicas),
		engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 150, MinBefore: 50, MinDuring: 30, MinAfter: 20,
			Marks: []string{peersGone.From, peersGone.To}, Drained: []string{traffic.OrdersStream}}),
	}
}

const survivorNotReadyID = "never-ready-alone"

// survivorNotReady claims that the node chosen as "survivor" stops reporting ready. Unless reasons is empty, its
// response must contain one of them.
func survivorNotReady(r *engine.Run, reasons []string) reports.Claim {
	return catalogue.NeverReady(survivorNotReadyID,
		"Within 5 s of losing its peers, the meta leader stops reporting ready.",
		check.HealthCheck{Nodes: cluster.Names(r.Chosen["survivor"]), Window: peersGone,
			GraceSeconds: catalogue.QuorumGrace.Seconds(), ReasonContains: reasons})
}

// loneNodeControl returns [LoneLeader] as a negative control. It runs on plain nats-server, and passes only if the
// claim about readiness fails, which proves that the checker can detect a false 200.
func loneNodeControl() engine.Scenario {
	s := LoneLeader()
	s.Name = "lone-node-control"
	s.Family = "lone-node-control"
	s.Doc = "negative control: on plain nats-server, both peers of the meta leader are killed: " +
		"the check must detect that its /healthz still returns 200"
	s.Nightly = true
	s.Mode.NegativeControl = true
	s.Claims = func(r *engine.Run) []reports.Claim {
		claims := loneLeaderClaims(r)
		for i := range claims {
			if c := &claims[i]; c.ID == survivorNotReadyID {
				c.Text += " (Must fail: plain nats-server stays ready.)"
				c.Expect, c.ExpectCode = check.Fail, check.CodeReadyNoQuorum
			}
		}
		return claims
	}
	return s
}

// frozenPeers returns the scenario that freezes both peers of the meta leader with SIGSTOP. Their routes stay open, so
// only their silence shows that the quorum is lost.
func frozenPeers() engine.Scenario {
	return engine.Scenario{
		Name: "lone-node-frozen", Family: "lone-node", Only: cluster.Membershipd, Seconds: 30, Nightly: true,
		Doc: "both peers of the meta leader are frozen: the leader does not report ready or acknowledge writes " +
			"until they resume",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{
				engine.StartAll(),
				engine.Converge("first start"),
				engine.StartLoad(traffic.Control()), // clients that use the settings
				engine.MoreOps(60),
				engine.Choose("survivor", faults.MetaLeader()),

				engine.Inject("peers-frozen", faults.Pause(), engine.NotChosen("survivor")),
				engine.Mark(peersGone.From),
				engine.Hold("both peers are frozen", peersFrozenFor),
				engine.Mark(peersGone.To),
				engine.Heal("peers-frozen"),
				engine.Converge("the peers run again"),
			}
			return append(steps, finishAndReadBack()...)
		},
		Claims: frozenPeersClaims,
	}
}

func frozenPeersClaims(r *engine.Run) []reports.Claim {
	// Few writes can be attempted, because each of them may block its client until it times out after 3 s.
	const minAttempts = 3
	return append(traffic.SettingsClaims(r),
		survivorNotReady(r, nil), // any reason is accepted
		engine.Claim("no-ack-left", "No new write is acknowledged without a quorum.",
			check.NoAck{Window: peersGone, MinAttempts: minAttempts}),
		engine.Converged(r),
		engine.ReplicasAgree(traffic.SettingsReplicas),
		engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 100, MinBefore: 30, MinDuring: minAttempts, MinAfter: 20,
			Marks: []string{peersGone.From, peersGone.To}, Drained: []string{traffic.Settings}}),
	)
}

func startNode(id cluster.NodeID) engine.Step { return engine.Start(0 /* pause */, id) }

// finishAndReadBack returns the last steps of a run, which follow the cluster's recovery.
func finishAndReadBack() []engine.Step {
	return []engine.Step{
		engine.MoreOps(traffic.OpsBetween),
		waitfor.Traffic(), // until the claims have their minimum counts
		engine.StopLoad(), // reads all data back
		engine.Converge("at the end"),
	}
}

// firstResponseMark returns the name of the mark for a node's first response after the start at startMark.
func firstResponseMark(startMark string) string { return startMark + "-live" }

// markFirstResponse returns a step that waits until a node responds on /livez, and then sets [firstResponseMark]. If
// the node never responds, the run continues without the mark, and the claims about the node's health fail.
func markFirstResponse(id cluster.NodeID, startMark string) engine.Step {
	return engine.Do("wait until "+string(id)+" answers", func(ctx context.Context, r *engine.Run) error {
		responds := func(ctx context.Context) bool {
			_, _, err := observe.Get(ctx, r.Node(id).Endpoints().Live)
			return err == nil
		}
		if err := r.Until(ctx, firstResponseTimeout, "answer", responds); err == nil {
			r.Rec.Mark(firstResponseMark(startMark))
		}
		return ctx.Err()
	})
}

// staysLive claims that a node's /livez returns 200 throughout a window. If the window begins with the node's start,
// the check begins at the node's first response, so that a slow start does not fail it.
func staysLive(r *engine.Run, claimID, node string, w check.Window) reports.Claim {
	grace := livenessGrace
	r.Rec.Last(func(h *history.History) { // reads the history so far
		if _, ok := h.Mark(firstResponseMark(w.From)); ok {
			w.From = firstResponseMark(w.From)
			grace = 0
		}
	})
	return engine.Claim(claimID, "The node's /livez always returns 200.",
		check.HealthCheck{Probe: "live", Nodes: []string{node}, Window: w, GraceSeconds: grace.Seconds(),
			Want: check.WantAlways200, MinHz: catalogue.MinPollHz})
}
