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

const (
	loneFor    = 20 * time.Second // nats-server up to 2.15.2 reports 200 again after 6.5 to 17.6 s
	startedFor = 10 * time.Second // longer than an election timeout; a node that starts alone has led nothing
	startLimit = 30 * time.Second // until a daemon answers for the first time

	livenessTime = 10.0 // seconds of grace in a window without the mark of [untilLive]
)

// loneNodes leave one node without its peers.
func loneNodes() []engine.Scenario {
	return []engine.Scenario{
		loneNode("n1"), loneNode("n2"), loneNode("n3"), LoneLeader(), frozenPeers(), loneNodeControl(),
	}
}

// loneNode has a node alone in three situations: on an empty store, after the cluster had run, and
// after its peers were killed.
func loneNode(id cluster.NodeID) engine.Scenario {
	var peers []cluster.NodeID // in the order in which they start
	return engine.Scenario{
		Name: "lone-node-" + string(id), Family: "lone-node", Only: cluster.Membershipd, Seconds: 75, Load: engine.Light,
		Doc: fmt.Sprintf("%s runs without its peers, on its first start, after a cluster restart and after both peers are "+
			"killed: it does not report ready or acknowledge writes while it is alone", id),
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			peers = p.Others(id)
			p.Rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
			return loneNodeSteps(id, peers[0], peers[1])
		},
		Claims: func(r *engine.Run) []reports.Claim { return loneNodeClaims(r, string(id), string(peers[0])) },
	}
}

func loneNodeSteps(id, second, third cluster.NodeID) []engine.Step {
	type steps = []engine.Step
	start := func(mark string, id cluster.NodeID, until engine.Step) steps {
		return catalogue.WithStartTurn(engine.Mark(mark), engine.Start(0, id), until)
	}
	settings := &workload.Control{Clients: traffic.ControlClients, Keys: traffic.ControlKeys, Rate: 4}
	return slices.Concat(
		steps{engine.Mark("empty-alone"), engine.Start(0, id), untilLive(id, "empty-alone")},
		steps{engine.StartLoad(settings), engine.Hold("alone on an empty store", startedFor),
			waitfor.Evidence("empty-second")},
		start("empty-second", second, untilLive(second, "empty-second")),
		steps{engine.Hold("two of three on empty stores", startedFor), waitfor.Evidence("empty-third")},
		start("empty-third", third, engine.Converge("third node on empty stores")),
		steps{engine.StartLoad(traffic.Orders()), engine.MoreOps(150), engine.MoreWrites(traffic.Settings, 1)},

		steps{engine.StopAll(syscall.SIGTERM)},
		start("ran-alone", id, untilLive(id, "ran-alone")),
		steps{engine.Hold("alone after the cluster had run", startedFor), waitfor.Evidence("ran-second")},
		catalogue.WithStartTurn(engine.Mark("ran-second"), engine.Start(0, second), waitfor.Evidence("ran-third"),
			engine.Mark("ran-third"), engine.Start(0, third), engine.Converge("third node after the cluster had run")),

		leftAlone(faults.Nodes(second, third)),
	)
}

// leftAlone kills both peers of a node, brings them back, and ends the scenario.
func leftAlone(peers faults.Selector) []engine.Step {
	return slices.Concat(
		[]engine.Step{engine.Inject("peers-killed", faults.Kill(), peers),
			engine.Mark("left"), engine.Hold("alone after both peers were killed", loneFor), engine.Mark("left-end")},
		catalogue.WithStartTurn(engine.Heal("peers-killed"), engine.Converge("the peers are back")),
		[]engine.Step{engine.MoreOps(60), waitfor.Traffic(), engine.StopLoad(), engine.Converge("at the end")},
	)
}

func liveMark(started string) string { return started + "-live" }

// untilLive marks when a node first answers that was started at another mark. The steps go on
// without the mark if it does not answer, and the claims about its health fail.
func untilLive(id cluster.NodeID, started string) engine.Step {
	return engine.Do("wait until "+string(id)+" answers", func(ctx context.Context, r *engine.Run) error {
		if r.Until(ctx, startLimit, "answer", func(ctx context.Context) bool {
			_, _, err := observe.Get(ctx, r.Node(id).Endpoints().Live)
			return err == nil
		}) == nil {
			r.Rec.Mark(liveMark(started))
		}
		return ctx.Err()
	})
}

func loneNodeClaims(r *engine.Run, node, second string) []reports.Claim {
	empty := engine.Window("empty-alone", "empty-second")
	ran := engine.Window("ran-alone", "ran-second")
	left := engine.Window("left", "left-end")
	alive := func(id string, w check.Window) reports.Claim {
		grace := livenessTime
		r.Rec.Last(func(h *history.History) {
			if _, ok := h.Mark(liveMark(w.From)); ok {
				w.From, grace = liveMark(w.From), 0
			}
		})
		return engine.Claim(id, "The node's /livez always returns 200.",
			check.HealthCheck{Probe: "live", Nodes: []string{node},
				Window: w, GraceSeconds: grace, Want: check.WantAlways200, MinHz: catalogue.MinPollHz})
	}
	cs := []reports.Claim{
		catalogue.NeverReady("never-ready-empty",
			"When started alone with an empty store, the node never reports ready, and gives the missing quorum as the reason.",
			check.HealthCheck{Nodes: []string{node}, Window: empty, ReasonContains: catalogue.NoQuorumReasons}),
		alive("live-empty", empty),
		refusesWrites("no-ack-empty", "When started alone with an empty store, the node acknowledges no write.",
			engine.Window("empty-alone", "empty-third")),
		catalogue.NeverReady("never-ready-two-empty",
			"Two of three nodes with empty stores do not report ready, and explain that the first start needs all nodes.",
			check.HealthCheck{Nodes: []string{node, second},
				Window: engine.Window("empty-second", "empty-third"), ReasonContains: []string{"first start"}}),
		catalogue.NeverReady("never-ready-after-run",
			"When restarted alone, the node never reports ready, and gives the missing quorum as the reason.",
			check.HealthCheck{Nodes: []string{node}, Window: ran, ReasonContains: catalogue.NoQuorumReasons}),
		alive("live-after-run", ran),
		refusesWrites("no-ack-after-run", "When restarted alone, the node acknowledges no write.", ran),
		engine.Claim("writes-return", "Once a second node is up, writes to the stream succeed again.",
			check.Availability{Window: engine.Window("ran-second", "ran-third"), Targets: []string{traffic.OrdersStream},
				WithinSeconds: catalogue.LimitForBuild(r, catalogue.FastWriteRecovery, catalogue.MaxWriteRecovery).Seconds(),
				MinOK:         10}),
		engine.Claim("two-ready", "Once a second node is up, both nodes report ready.",
			check.HealthCheck{Probe: "ready", Nodes: []string{node, second}, Window: engine.Window("ran-second", "ran-third"),
				Want: check.WantEnds200, MinHz: catalogue.MinPollHz}),
		catalogue.NeverReady("never-ready-left", "Within 5 s of losing its peers, the node stops reporting ready.",
			check.HealthCheck{Nodes: []string{node}, Window: left, GraceSeconds: catalogue.QuorumGrace.Seconds(),
				ReasonContains: catalogue.NoQuorumReasons}),
		engine.Claim("out-of-rotation", "Within 5 s of losing its peers, the node fails the health check for load balancers.",
			check.HealthCheck{Probe: "traffic", Nodes: []string{node}, Window: left,
				GraceSeconds: catalogue.QuorumGrace.Seconds(),
				Want:         check.WantNever200, MinHz: catalogue.MinPollHz}),
		alive("live-left", left),
		refusesWrites("no-ack-left", "After losing its peers, the node acknowledges no new write.", left),
		traffic.StreamIntact(100), engine.Converged(r),
		engine.ReplicasAgree(traffic.OrdersReplicas, traffic.SettingsReplicas),
		engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 50, MinDuring: 30, MinAfter: 20,
			Drained: []string{traffic.OrdersStream, traffic.Settings}}),
	}
	return append(cs, traffic.SettingsClaims(r)...)
}

// refusesWrites claims that no write in a window is acknowledged, and that clients get errors
// instead of silence.
func refusesWrites(id, text string, w check.Window) reports.Claim {
	return engine.Claim(id, text+" Clients get errors.",
		check.NoAck{Window: w, MinAttempts: 30, MaxSilenceSeconds: catalogue.MaxResponseWait.Seconds()})
}

// LoneLeader kills the two nodes that do not lead the meta group.
func LoneLeader() engine.Scenario {
	return engine.Scenario{
		Name: "lone-node-leader", Family: "lone-node", Seconds: 30, Load: engine.Light,
		Doc: "both peers of the meta leader are killed: the leader does not report ready or acknowledge writes " +
			"while it is alone",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return append([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(100),
				engine.Choose("survivor", faults.MetaLeader()),
				traffic.MakeLeaderOf("survivor", traffic.OrdersStream), // a follower would notice that its leader is gone
			}, leftAlone(engine.NotChosen("survivor"))...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var reason []string
			if r.Plan.Server().Promises(cluster.ReadyNeedsQuorum) {
				reason = catalogue.NoQuorumReasons
			}
			left := engine.Window("left", "left-end")
			return []reports.Claim{
				catalogue.NeverReady("never-ready-alone", "Within 5 s of losing its peers, the meta leader stops reporting ready.",
					check.HealthCheck{Nodes: cluster.Names(r.Chosen["survivor"]), Window: left,
						GraceSeconds: catalogue.QuorumGrace.Seconds(), ReasonContains: reason}),
				refusesWrites("no-ack-left", "No new write is acknowledged without a quorum.", left),
				traffic.StreamIntact(80), engine.Converged(r), engine.ReplicasAgree(traffic.OrdersReplicas),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 150, MinBefore: 50, MinDuring: 30, MinAfter: 20,
					Marks: []string{"left", "left-end"}, Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}

// loneNodeControl is [LoneLeader] on plain nats-server, where the claim about readiness must fail.
func loneNodeControl() engine.Scenario {
	s := LoneLeader()
	s.Name, s.Family, s.Mode.NegativeControl, s.Nightly = "lone-node-control", "lone-node-control", true, true
	s.Doc = "negative control: on plain nats-server, both peers of the meta leader are killed: " +
		"the check must detect that its /healthz still returns 200"
	others := s.Claims
	s.Claims = func(r *engine.Run) []reports.Claim {
		claims := others(r)
		for i, c := range claims {
			if c.ID == "never-ready-alone" {
				claims[i].Text += " (Must fail: plain nats-server stays ready.)"
				claims[i].Expect, claims[i].ExpectCode = check.Fail, check.CodeReadyNoQuorum
			}
		}
		return claims
	}
	return s
}

// frozenPeers freezes both peers of the meta leader. Their routes stay open, so only their silence
// shows that the quorum is lost.
func frozenPeers() engine.Scenario {
	return engine.Scenario{
		Name: "lone-node-frozen", Family: "lone-node", Only: cluster.Membershipd, Seconds: 30, Nightly: true,
		Doc: "both peers of the meta leader are frozen: the leader does not report ready or acknowledge writes " +
			"until they resume",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.Control()), engine.MoreOps(60),
				engine.Choose("survivor", faults.MetaLeader()),
				engine.Inject("peers-frozen", faults.Pause(), engine.NotChosen("survivor")),
				engine.Mark("left"), engine.Hold("both peers are frozen", noQuorumFor), engine.Mark("left-end"),
				engine.Heal("peers-frozen"), engine.Converge("the peers run again"),
				engine.MoreOps(60), waitfor.Traffic(), engine.StopLoad(), engine.Converge("at the end"),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			left := engine.Window("left", "left-end")
			return append(traffic.SettingsClaims(r),
				catalogue.NeverReady("never-ready-alone", "Within 5 s of losing its peers, the meta leader stops reporting ready.",
					check.HealthCheck{Nodes: cluster.Names(r.Chosen["survivor"]), Window: left,
						GraceSeconds: catalogue.QuorumGrace.Seconds()}),
				engine.Claim("no-ack-left", "No new write is acknowledged without a quorum.",
					check.NoAck{Window: left, MinAttempts: 3}),
				engine.Converged(r), engine.ReplicasAgree(traffic.SettingsReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 100, MinBefore: 30, MinDuring: 3, MinAfter: 20,
					Marks: []string{"left", "left-end"}, Drained: []string{traffic.Settings}}),
			)
		},
	}
}
