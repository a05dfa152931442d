package disk

import (
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file contains the bit rot scenarios. They flip one bit in a message block on two nodes, and expect both
// nodes to detect the damage and repair their replicas.
//
// A scenario is a list of steps, and claims that are checked against the recorded history afterwards. engine.Mark
// names a moment in that history. engine.Converge waits until all nodes are ready and all replicas agree, and the
// final read-back reads the whole stream, so that the claims can look for lost messages.

const repairTimeout = 2 * time.Minute

// Values for the parameter "running", which says whether the node is up while its file is edited.
const whileRunning, whileStopped = true, false

// silentDamage returns the scenario in which the bit flips while the nodes are stopped, and no modification time
// reveals it. The scrub (the daemon's background check of its files) is disabled, because it could find the damage
// before the server reads the block. The server reads it at startup, to rebuild the stream's duplicate window.
func silentDamage() engine.Scenario {
	return bitRot("damaged-silent",
		"all nodes stop cleanly, and a stored bit is flipped on two of them with no trace in the file modification times",
		[]string{"--scrub-rate", "0"}, func(nodes []cluster.NodeID) []engine.Step {
			return []engine.Step{
				engine.StopAll(syscall.SIGTERM),
				corruptFirstBlock(nodes[0], whileStopped), corruptFirstBlock(nodes[1], whileStopped),
				// File times are coarse. Without a pause, the marker of hideChanges might not be newer than the block.
				engine.Hold("the clock of the file system moves on", 100*time.Millisecond),
				hideChanges(nodes[0]), hideChanges(nodes[1]), mayExit(nodes[0]), mayExit(nodes[1]),
				engine.Start(0, nodes...), engine.Supervise(), // start without pauses, and restart daemons that exit
			}
		})
}

// runningDamage returns the scenario in which the bit flips on running nodes, and their scrubs must find it.
func runningDamage() engine.Scenario {
	return bitRot("damaged-running", "a stored bit is flipped on two running nodes, for their background scrubs to find",
		[]string{"--scrub-interval", "5s"}, func(nodes []cluster.NodeID) (steps []engine.Step) {
			for _, id := range nodes[:2] {
				steps = append(steps, mayExit(id), corruptFirstBlock(id, whileRunning))
			}
			return append(steps, engine.Supervise())
		})
}

// mayExit allows a node to exit because of the damage. A simulated daemon does so, because it cannot restart
// itself.
func mayExit(id cluster.NodeID) engine.Step { return engine.ExpectExit(id, 1, wording.StoreDamaged) }

// bitRot returns a scenario that fills two message blocks and then runs the steps that damage returns. Those steps
// must damage the first two of the nodes that damage is given.
func bitRot(name, what string, flags []string, damage func([]cluster.NodeID) []engine.Step) engine.Scenario {
	return engine.Scenario{
		// Seconds is the expected duration. MinDensity keeps the traffic from being reduced, since it must fill blocks.
		Name: name, Family: "damaged-data", Only: cluster.Membershipd, Seconds: 30,
		Cluster: engine.Cluster{Flags: flags},
		Observe: engine.Observe{MinDensity: 1, HealthHz: engine.ChartHz},
		Doc:     what + ": both nodes repair their replicas, and no acknowledged message is lost",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			nodes := p.ShuffledNodes()
			return slices.Concat([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.FillBlocks()),
				traffic.UntilTwoBlocks(), engine.PauseLoad(), engine.Converge("before the damage"), engine.Mark("damage"),
			}, damage(nodes), []engine.Step{
				untilRepaired(nodes[0]), untilRepaired(nodes[1]), engine.Mark("damage-end"),
				engine.ConvergeFromNow("after the repairs"), engine.ReadBackWithin(2 * traffic.FillTimeout),
			})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(traffic.TwoBlocks), engine.Converged(r), engine.ReplicasAgree(traffic.OrdersReplicas),
				engine.EnoughTraffic(check.Preconditions{MinOps: traffic.TwoBlocks, Marks: []string{"damage", "damage-end"},
					Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}

// corruptFirstBlock flips a bit in the last byte of the stream's first block. That byte is part of a checksum.
func corruptFirstBlock(id cluster.NodeID, running bool) engine.Step {
	return engine.Do("flip a bit in the first block of "+string(id), func(ctx context.Context, r *engine.Run) error {
		return flipLastBit(ctx, r.Node(id), "/"+traffic.OrdersStream+"/msgs/1.blk", running)
	})
}

// hideChanges makes the daemon's clean-stop marker newer than the damaged block, so that no file appears to have
// changed since the stop. It flips a bit in the marker twice, which leaves the content unchanged.
func hideChanges(id cluster.NodeID) engine.Step {
	return engine.Do("hide the change from "+string(id), func(ctx context.Context, r *engine.Run) error {
		flip := func() error { return flipLastBit(ctx, r.Node(id), "clean-stop.json", whileStopped) }
		if err := flip(); err != nil {
			return err
		}
		return flip()
	})
}

// flipLastBit flips the lowest bit of the last byte of the first non-empty file whose path ends in suffix.
func flipLastBit(ctx context.Context, n cluster.Node, suffix string, running bool) error {
	disk, ok := n.(cluster.Editable)
	if !ok {
		return errors.ErrUnsupported
	}
	files, err := disk.Files(ctx)
	i := slices.IndexFunc(files, func(f cluster.FileInfo) bool { return f.Size > 0 && strings.HasSuffix(f.Path, suffix) })
	if i < 0 {
		return errors.Join(err, errors.New("the node has no file "+suffix))
	}
	edit := cluster.Edit{Path: files[i].Path, Kind: cluster.EditWrite, Offset: files[i].Size - 1, Running: running}
	if edit.Data, err = disk.ReadFile(ctx, edit.Path, edit.Offset, 1); err != nil {
		return err
	}
	edit.Data[0] ^= 1
	_, err = disk.Edit(ctx, edit)
	return err
}

// untilRepaired waits until a node reports a repair, which also proves that the damage took effect.
func untilRepaired(id cluster.NodeID) engine.Step {
	return engine.Do("wait until "+string(id)+" reports a repair", func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, repairTimeout, "repair on "+string(id), func(ctx context.Context) bool {
			var status struct {
				Store struct {
					Repaired []string `json:"repaired"`
				} `json:"store"`
			}
			return observe.GetJSON(ctx, r.Node(id).Endpoints().Status, &status) == nil && len(status.Store.Repaired) > 0
		})
	})
}
