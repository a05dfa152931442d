// Package upgrade replaces the programs of a running cluster, node by node.
package upgrade

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// MaxGap is how long writes may fail during an upgrade.
	MaxGap = 30 * time.Second
	// MixedFor is how long a cluster has both builds, after it has converged.
	MixedFor = 3 * time.Second
	// Upgraded begins the names of the measurements of upgraded nodes. A number follows.
	Upgraded = "upgraded-"

	leaderTimeout = time.Minute
)

// Rolling remembers which nodes were upgraded, and what the last one reported before.
type Rolling struct {
	done    []cluster.NodeID
	node    cluster.NodeID
	before  build
	ledMeta bool
}

// Restart restarts the next node, with the new binary or with its old one, and records what it
// reports before and after.
func (u *Rolling) Restart(name string, replace bool) []engine.Step {
	what := "upgrade the next node: "
	if !replace {
		what = "restart a node without an upgrade: "
	}
	return []engine.Step{
		engine.Do(what+name, func(ctx context.Context, r *engine.Run) (err error) {
			if u.node, err = u.next(ctx, r); err != nil {
				return err
			}
			if u.before, err = runningBuild(ctx, r, u.node); err != nil {
				return engine.ClusterFailed(err)
			}
			view := observe.Node(ctx, r.Node(u.node)) // its own word, whatever the choice was based on
			if view.Err != nil {
				return engine.ClusterFailed(view.Err)
			}
			u.ledMeta = view.MetaLeader == string(u.node)
			if !replace {
				return r.RestartNode(ctx, u.node)
			}
			u.done = append(u.done, u.node)
			return r.UpgradeNode(ctx, u.node)
		}),
		engine.Converge("after " + name),
		engine.Do("read the build of the restarted node", func(ctx context.Context, r *engine.Run) error {
			after, err := runningBuild(ctx, r, u.node)
			if err != nil {
				return engine.ClusterFailed(err)
			}
			wanted := r.Build.Digest
			if r.Node(u.node).Endpoints().Status == "" { // see runningBuild
				wanted = r.Build.Version
			}
			r.Measure(name, "", map[string]any{"before": u.before.id, "after": after.id, "wanted": wanted,
				"server_before": u.before.server, "server_after": after.server, "led_meta": u.ledMeta}, u.node)
			return nil
		}),
	}
}

// next returns a node that was not upgraded: the leader of the meta group only when no other is
// left.
func (u *Rolling) next(ctx context.Context, r *engine.Run) (cluster.NodeID, error) {
	left := slices.DeleteFunc(cluster.IDs(r.Cluster), func(id cluster.NodeID) bool { return slices.Contains(u.done, id) })
	if len(left) == 1 {
		return left[0], nil
	}
	var leader cluster.NodeID
	err := r.Until(ctx, leaderTimeout, "meta leader", func(ctx context.Context) bool {
		views := observe.All(ctx, r.Cluster)
		for _, v := range views {
			if v.Err != nil || v.MetaLeader == "" || v.MetaLeader != views[0].MetaLeader {
				return false
			}
		}
		leader = cluster.NodeID(views[0].MetaLeader)
		return true
	})
	if err != nil {
		return "", err
	}
	if left[0] == leader {
		return left[1], nil
	}
	return left[0], nil
}

// build is what a node reports about its binary.
type build struct {
	id     string // the digest of membershipd's binary, or the version of plain nats-server
	server string // the version of nats-server in it
}

func runningBuild(ctx context.Context, r *engine.Run, id cluster.NodeID) (b build, err error) {
	var varz struct {
		Version string `json:"version"`
	}
	endpoints := r.Node(id).Endpoints()
	if err := observe.FetchJSON(ctx, endpoints.Monitor+"/varz", &varz); err != nil {
		return b, err
	}
	b.server = "v" + varz.Version
	if endpoints.Status == "" {
		b.id = b.server
		return b, nil
	}
	var status struct {
		Digest string `json:"digest"`
	}
	err = observe.FetchJSON(ctx, endpoints.Status, &status)
	b.id = status.Digest
	return b, err
}
