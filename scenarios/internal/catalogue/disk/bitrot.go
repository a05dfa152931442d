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
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const repairedWithin = 2 * time.Minute

// silentDamage runs without the scrub, which could find the damage before the server reads it. The
// server does so when it starts, for the stream's duplicate window.
func silentDamage() engine.Scenario {
	return bitRot("damaged-silent", "all nodes stop cleanly, and a bit rots on two of them, which no file's time shows",
		[]string{"--scrub-rate", "0"}, func(nodes []cluster.NodeID) []engine.Step {
			return []engine.Step{
				engine.StopAll(syscall.SIGTERM), rot(nodes[0], false), rot(nodes[1], false),
				engine.Hold("the clock of the file system moves on", 100*time.Millisecond),
				hideChanges(nodes[0]), hideChanges(nodes[1]), mayExit(nodes[0]), mayExit(nodes[1]),
				engine.Start(0, nodes...), engine.Supervise(),
			}
		})
}

func runningDamage() engine.Scenario {
	return bitRot("damaged-running", "a bit rots on two running nodes, whose scrubs find it",
		[]string{"--scrub-interval", "5s"}, func(nodes []cluster.NodeID) (steps []engine.Step) {
			for _, id := range nodes[:2] {
				steps = append(steps, mayExit(id), rot(id, true))
			}
			return append(steps, engine.Supervise())
		})
}

// mayExit is for a simulated daemon, which cannot restart itself.
func mayExit(id cluster.NodeID) engine.Step { return engine.ExpectExit(id, 1, "the store is damaged") }

// bitRot expects damage to hit the first two of the nodes.
func bitRot(name, what string, flags []string, damage func([]cluster.NodeID) []engine.Step) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "damaged-data", Only: cluster.Membershipd, Seconds: 30, MinDensity: 1, Flags: flags,
		HealthHz: catalogue.ChartHz,
		Doc:      what + ": both repair themselves, and no acknowledged message is lost",
		Needs:    []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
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

// rot flips the last bit of the first block, which belongs to a checksum.
func rot(id cluster.NodeID, running bool) engine.Step {
	return engine.Do("flip a bit in the first block of "+string(id), func(ctx context.Context, r *engine.Run) error {
		return flipLastBit(ctx, r.Node(id), "/"+traffic.OrdersStream+"/msgs/1.blk", running)
	})
}

// hideChanges writes the note of the clean stop again, so that no file seems to have changed since.
func hideChanges(id cluster.NodeID) engine.Step {
	return engine.Do("hide the change from "+string(id), func(ctx context.Context, r *engine.Run) error {
		flip := func() error { return flipLastBit(ctx, r.Node(id), "clean-stop.json", false) }
		return errors.Join(flip(), flip())
	})
}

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

// untilRepaired also proves that the damage was done.
func untilRepaired(id cluster.NodeID) engine.Step {
	return engine.Do("wait until "+string(id)+" reports a repair", func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, repairedWithin, "repair on "+string(id), func(ctx context.Context) bool {
			var status struct {
				Store struct {
					Repaired []string `json:"repaired"`
				} `json:"store"`
			}
			return observe.GetJSON(ctx, r.Node(id).Endpoints().Status, &status) == nil && len(status.Store.Repaired) > 0
		})
	})
}
