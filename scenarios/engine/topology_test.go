package engine_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
)

// placed demands that a client in a scope connects to one of some nodes.
func placed(scope workload.Scope, nodes ...string) engine.Step {
	return engine.Do(fmt.Sprintf("connect in %+v", scope), func(ctx context.Context, r *engine.Run) error {
		return r.Env.In(scope).With(ctx, "placed", func(c *workload.Client) error {
			if at := c.JS.Conn().ConnectedServerName(); !slices.Contains(nodes, at) {
				return fmt.Errorf("the client is connected to %q", at)
			}
			return nil
		})
	})
}

// held demands that a stream is on these nodes.
func held(scope workload.Scope, stream string, nodes ...cluster.NodeID) engine.Step {
	return engine.Do("find "+stream, func(ctx context.Context, r *engine.Run) error {
		group := r.Env.In(scope).Group(stream)
		if got, err := observe.Peers(ctx, r.Cluster, group); !slices.Equal(got, nodes) {
			return fmt.Errorf("%s is on %v: %w", group, got, err)
		}
		return nil
	})
}

// TestTopology runs real servers: two clusters with gateways, a leaf without JetStream, and a leaf
// whose domain has a stream of the same name as one of the hubs.
func TestTopology(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real servers")
	}
	server, err := program.Resolve(t.Context(), "nats-server@"+program.LatestServer, program.Options{})
	if err != nil {
		t.Fatal(err)
	}
	inWest, inEdge := workload.Scope{At: "west"}, workload.Scope{At: "edge"}
	throughLeaf, fromHub := workload.Scope{At: "plain"}, workload.Scope{At: "n1", Domain: "edge"}
	s := enginetest.Scenario(engine.StartAll(), engine.Converge("first start"),
		placed(workload.Scope{}, "n1"), placed(inWest, "n3"), placed(workload.Scope{At: "n2"}, "n2"),
		placed(throughLeaf, "n5"), placed(workload.Scope{Account: workload.SystemAccount}, "n1"),
		engine.StartLoad(workload.In(inWest, &workload.Streams{Publishers: 1}),
			workload.In(throughLeaf, &workload.Streams{Target: "FAR", Subjects: []string{"far.>"}, Publishers: 1}),
			workload.In(inEdge, &workload.Streams{Subjects: []string{"edge.>"}, Publishers: 1, PayloadBytes: 300})),
		engine.MoreWrites("FAR", 10),
		held(inWest, "ORDERS", "n3"), held(throughLeaf, "FAR", "n1", "n2"), held(fromHub, "ORDERS", "n6"),
		engine.StopLoad(), engine.Converge("at the end"))
	s.Topology.Clusters = []cluster.Site{
		{Name: "east", Nodes: cluster.Numbered(1, 2)},
		{Name: "west", Nodes: append(cluster.Numbered(3, 1), cluster.NodeSpec{ID: "n4", Spare: true})},
		{Name: "plain", Nodes: cluster.Numbered(5, 1), LeafOf: "east"},
		{Name: "edge", Nodes: cluster.Numbered(6, 1), LeafOf: "east", Domain: "edge"},
	}
	s.Cluster.Accounts, s.Cluster.Sync, s.Observe.HealthHz = []string{workload.SystemAccount}, "2m", 1
	s.Claims = func(r *engine.Run) []reports.Claim {
		return []reports.Claim{engine.Converged(r), engine.Claim("replicas-agree", "The replicas agree.",
			check.ReplicaAgreement{Configured: true, Targets: []string{"BUS/ORDERS", "BUS/FAR", "BUS/ORDERS in edge"}})}
	}
	set := enginetest.Settings(t, process.New(process.Options{Dir: t.TempDir()}))
	set.Build, set.PlainText = server, true
	p, _, err := engine.Execute(t.Context(), s, set)
	if err != nil || p.Status != reports.StatusPass {
		t.Errorf("the status is %s: %s (%v)", p.Status, p.Why, err)
	}
}
