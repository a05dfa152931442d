package daemon

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/internal/clients/flood"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	silentConnections = 6000             // that never log in
	silentRoutes      = 600              // of strangers at the port for other nodes
	silentFor         = 15 * time.Second // a node closes them after 5 s
	greedyConnections = 100              // that one user tries to open at each node
	greedyAccepted    = 64               // of them; the limit of its role
	greedySubscribes  = 1000             // on each connection; its limit, too
	greedyFor         = 15 * time.Second // for which it receives messages and does not read
	greedyPoll        = 250 * time.Millisecond
	greedyMiB         = 1024.0 // by which the user may make a node grow
)

// GreedyClients attack with what needs no permission, or a member's only.
func GreedyClients() engine.Scenario {
	return engine.Scenario{
		Name: "greedy-clients", Family: "flood", Only: cluster.Membershipd, Seconds: 100, Nightly: true,
		Doc: fmt.Sprintf("%d client connections, and more on the route port, never log in; then one user opens all the "+
			"connections and subscriptions it may, and never reads: other clients are still served, and memory use stays "+
			"within a limit", silentConnections),
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			f := &floodRun{idle: &flood.Idle{Silent: true}, wanted: min(silentConnections, flood.MaxConnections())}
			strangers := &floodRun{idle: &flood.Idle{Routes: true}, wanted: silentRoutes}
			member := &flood.Member{Connections: greedyConnections, Subject: floodSubject,
				Subscriptions: greedySubscribes, Allowed: greedyAccepted}
			return catalogue.UnderLoad(traffic.Writers(p),
				engine.Do("measure memory", f.measureServers("servers-before")),
				engine.Mark("flood"),
				engine.Do(fmt.Sprintf("open %d connections that never log in", f.wanted), f.open),
				engine.Do(fmt.Sprintf("open %d more at the port for other nodes", strangers.wanted), strangers.open),
				engine.Hold("the nodes close them", silentFor),
				f.countSilent("silent"), strangers.countSilent("strangers"),
				engine.Do("one member takes what it gets", func(ctx context.Context, r *engine.Run) error {
					return f.greedy(ctx, r, member)
				}),
				waitfor.Evidence("flood-end"), engine.Mark("flood-end"), engine.MoreOps(traffic.OpsBetween))
		},
		Claims: greedyClaims,
	}
}

// countSilent counts the connections that are still open, and closes them.
func (f *floodRun) countSilent(name string) engine.Step {
	return engine.Do("count the connections that are still open: "+name, func(_ context.Context, r *engine.Run) error {
		opened, closed := f.idle.Count()
		r.Measure(name, "", map[string]any{"connections": opened, "open": opened - closed})
		f.idle.Close()
		return nil
	})
}

// greedy lets a member take connections and subscriptions, sends it more than it reads, and
// measures how much each node grows.
func (f *floodRun) greedy(ctx context.Context, r *engine.Run, m *flood.Member) error {
	defer m.Close()
	accepted, err := m.Open(ctx, r.Env)
	if err != nil {
		return engine.ClusterFailed(err)
	}
	r.Measure("greedy-connections", "", map[string]any{"accepted": accepted, "subscriptions": accepted * m.Subscriptions})
	publisher := &flood.SlowSubscribers{Subject: m.Subject}
	if err := publisher.Start(ctx, r.Env); err != nil {
		return engine.ClusterFailed(err)
	}
	defer publisher.Stop()
	peak := map[cluster.NodeID]float64{}
	for end := time.Now().Add(greedyFor); time.Now().Before(end) && await.Sleep(ctx, greedyPoll); {
		for _, n := range r.Cluster.Nodes() {
			var varz struct {
				Memory float64 `json:"mem"`
			}
			if err := observe.GetJSON(ctx, n.Endpoints().Monitor+"/varz", &varz); err == nil {
				peak[n.ID()] = max(peak[n.ID()], varz.Memory-f.memory[string(n.ID())])
			}
		}
	}
	for id, grown := range peak {
		r.Measure("greedy-memory", "", map[string]any{"mib": grown / (1 << 20)}, id)
	}
	return ctx.Err()
}

func greedyClaims(r *engine.Run) []reports.Claim {
	measured := func(name string, nodes int, bounds ...check.Bound) check.Measured {
		return check.Measured{Names: []string{name}, Nodes: nodes, Bounds: bounds}
	}
	silent := measured("silent", 0, check.Exactly("open", 0))
	silent.Needs = []check.Bound{check.AtLeast("connections", silentConnections/2)}
	strangers := measured("strangers", 0, check.Exactly("open", 0))
	strangers.Needs = []check.Bound{check.AtLeast("connections", silentRoutes)}
	window := engine.Window("flood", "flood-end")
	return slices.Concat([]reports.Claim{
		engine.Claim("silent-closed", "The nodes close every connection that does not log in.", silent),
		engine.Claim("strangers-closed",
			"The nodes close every connection to the route port that does not log in.", strangers),
		engine.Claim("member-limited",
			fmt.Sprintf("Each node accepts exactly %d connections from one user, the limit of the user's role.", greedyAccepted),
			measured("greedy-connections", 0, check.Exactly("accepted", 3*greedyAccepted))),
		engine.Claim("member-memory",
			fmt.Sprintf("A user that never reads does not increase any node's memory use by more than %g MiB.", greedyMiB),
			measured("greedy-memory", 3, check.AtMost("mib", greedyMiB))),
		catalogue.WritesContinue("writes-go-on",
			catalogue.Writes{Window: window, MaxGap: catalogue.MaxShortageGap, MinAcked: traffic.OpsBetween}),
		traffic.NoFalseReady(),
	}, traffic.WriterClaims(r, 300, 100, check.Preconditions{MinOps: 1000, Marks: []string{"flood", "flood-end"}}))
}
