package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operator"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	newNode      = cluster.NodeID("n4")
	moveLimit    = time.Minute      // until the streams begin to move to the new node
	membersLimit = 30 * time.Second // until all nodes know who the members are
	replaceGap   = 25 * time.Second // a kill and several moves of leaders

	nodeReplaced = "node replace"
	membersKnown = "members"
)

// Replacement replaces one of three nodes by one with a new name. One of the two, or the meta leader,
// fails meanwhile.
func Replacement() engine.Scenario {
	const kill = "kill"
	return engine.Scenario{
		Name: "replacement", Family: "replacement", Only: cluster.Membershipd, Nightly: true, Seconds: 40,
		Topology: cluster.Single(cluster.DefaultSize, 1), // the spare node is the replacement
		Doc: "'membershipd node replace' replaces a node with a new one, while the old node, the new node or the meta " +
			"leader is killed: no acknowledged write is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapMembers},
		Steps: func(p *engine.Plan) []engine.Step {
			order := p.ShuffledNodes()
			old := order[0]
			victims := []faults.Selector{faults.MetaLeader(), faults.Nodes(newNode), faults.Nodes(old)}
			victim := victims[p.Rand.IntN(len(victims))]
			members := append(slices.Clone(order[1:]), newNode)
			c := &operator.Command{}
			return catalogue.UnderLoad(traffic.Standard(p), engine.Mark("replaces"),
				engine.ExpectExit(old, 0, ""), // once it is removed
				engine.Do("start "+string(newNode), func(ctx context.Context, r *engine.Run) error {
					if err := r.SetMembers(append(slices.Clone(members), old)...); err != nil {
						return err
					}
					return r.StartNode(ctx, newNode)
				}),
				engine.Do(fmt.Sprintf("begin to replace %s by %s", old, newNode), func(ctx context.Context, r *engine.Run) error {
					if err := c.Start(ctx, r, "node", "replace", string(old), string(newNode)); err != nil {
						return err
					}
					return r.Until(ctx, moveLimit, "stream that moves", func(context.Context) bool {
						return strings.Contains(c.Output(), wording.ReplaceCopies)
					})
				}),
				engine.Inject(kill, faults.Kill(), victim), engine.Hold("one node down", catalogue.NodeDownFor), engine.Heal(kill),
				engine.Do("wait until "+string(old)+" is removed", func(ctx context.Context, r *engine.Run) error {
					exit, err := c.Wait(ctx)
					r.Measure(nodeReplaced, c.Output(), map[string]any{"exit": exit})
					return errors.Join(err, r.SetMembers(members...))
				}),
				engine.Converge("with the new node"), knowMembers(old), waitfor.Evidence("replaced"), engine.Mark("replaced"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			replaces := engine.Window("replaces", "replaced")
			return append(traffic.StandardClaims(r, traffic.Minimum{Acked: 300, KVOps: 200},
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 50, MinAfter: 20}),
				engine.Claim("replaced", "'membershipd node replace' succeeds, even though a node is killed while it runs.",
					check.Measured{Names: []string{nodeReplaced}, Min: 1, Bounds: []check.Bound{check.Exactly("exit", 0)}}),
				engine.Claim("members",
					"Afterwards every node reports a cluster of three with a quorum of two, and no Raft group lists the removed node.",
					check.Measured{Names: []string{membersKnown}, Min: 3, Bounds: []check.Bound{
						check.Exactly("size", 3), check.Exactly("need", 2), check.Exactly("removed", 0)}}),
				catalogue.WritesContinue("write-gap",
					catalogue.Writes{Window: replaces, MaxGap: replaceGap, MinAcked: 100}),
				catalogue.WritersRecover(replaces),
				traffic.NoFalseReady())
		},
	}
}

// knowMembers measures, on every node, the size of the cluster and the Raft groups that still have
// the removed node. It gives the nodes time to hear of the removal.
func knowMembers(removed cluster.NodeID) engine.Step {
	return engine.Do("ask every node for the members", func(ctx context.Context, r *engine.Run) error {
		for _, n := range r.Cluster.Nodes() {
			var figures map[string]any
			err := r.Until(ctx, membersLimit, "right number of members on "+string(n.ID()),
				func(ctx context.Context) (right bool) {
					figures, right = membersOf(ctx, n, removed)
					return right
				})
			r.Measure(membersKnown, "", figures, n.ID())
			if err != nil && !errors.Is(err, engine.ErrClusterFailed) {
				return err
			}
		}
		return nil
	})
}

func membersOf(ctx context.Context, n cluster.Node, removed cluster.NodeID) (figures map[string]any, right bool) {
	var s struct {
		Size   int `json:"cluster_size"`
		Quorum struct {
			Need int `json:"need"`
		} `json:"quorum"`
		Peers []struct {
			Name string `json:"name"`
		} `json:"peers"`
	}
	err := observe.FetchJSON(ctx, n.Endpoints().Status, &s)
	v := observe.Node(ctx, n)
	groups := 0
	for _, p := range s.Peers {
		if p.Name == string(removed) {
			groups++
		}
	}
	for _, stream := range v.Streams {
		if slices.ContainsFunc(stream.Peers, func(p observe.Peer) bool { return p.Name == string(removed) }) {
			groups++
		}
	}
	return map[string]any{"size": s.Size, "need": s.Quorum.Need, "removed": groups},
		err == nil && v.Err == nil && s.Size == 3 && s.Quorum.Need == 2 && groups == 0
}
