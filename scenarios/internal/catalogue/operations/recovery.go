package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	commandLimit  = 2 * time.Minute  // for a command that copies streams
	recoveryLimit = 90 * time.Second // until the survivor serves

	recoverRefused = "recover refused"
	recoverDone    = "recover done"

	// formerRecoverDone is what earlier releases print instead of wording.RecoverDone. They can still be the build
	// under test, for example in a bisection.
	formerRecoverDone = "is a cluster of one node now"
)

// Recovery destroys two of three nodes. The survivor led the streams, so it has everything that was
// acknowledged.
func Recovery() engine.Scenario {
	const survivor, alone, grows = "survivor", "alone", "grows"
	return engine.Scenario{
		Name: "recovery", Family: "recovery", Only: cluster.Membershipd, Nightly: true, Seconds: 80,
		Revision: dryRunRevision,
		Doc: "two of three nodes are killed and lose their disks: 'membershipd recover' brings the third node back with " +
			"all acknowledged writes, and two new nodes join it",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage, cluster.CapCommands},
		Steps: func(p *engine.Plan) []engine.Step {
			steps := append(recoverNextToOthers(p),
				engine.Choose(survivor, catalogue.OrdersLeader()), traffic.MakeLeaderOf(survivor, traffic.BucketStream),
				engine.Inject("disks-lost", faults.KillAndWipe(), engine.NotChosen(survivor)),
				engine.Do("kill the survivor, then a dry run of its recovery",
					func(ctx context.Context, r *engine.Run) error {
						id := r.Chosen[survivor][0]
						if err := r.StopNode(ctx, id, syscall.SIGKILL); err != nil {
							return err
						}
						return killDryRun(ctx, r, id)
					}),
				onNode(survivor, recoverDone, []string{wording.RecoverDone, formerRecoverDone}, "recover", "--yes"),
				engine.Mark(alone),
				startChosen("start the survivor", survivor),
				engine.MoreOpsWithin(traffic.OpsBetween, recoveryLimit), waitfor.Evidence(grows), engine.Mark(grows),
				engine.Heal("disks-lost"), engine.Converge("with two new nodes"), engine.MoreOps(traffic.OpsBetween))
			return catalogue.UnderLoad([]workload.Workload{traffic.Orders(), traffic.KV()}, steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			claims := []reports.Claim{
				commandWorks("refused", "'membershipd recover' refuses to run while another node is reachable.", recoverRefused,
					check.AtLeast("exit", 1)),
				commandWorks("recovered", "'membershipd recover' succeeds, even after an earlier dry run was killed.", recoverDone,
					check.Exactly("exit", 0)),
				engine.Claim("serves-alone", "The surviving node accepts writes before the new nodes join.",
					check.Availability{Window: engine.Window(alone, grows), Targets: []string{traffic.OrdersStream},
						WithinSeconds: catalogue.MaxWriteRecovery.Seconds(), MinOK: 10}),
				traffic.StreamIntact(200), traffic.KVLinearizable(r, 100), traffic.KVDurable(), engine.Converged(r),
				engine.ReplicasAgree(traffic.OrdersReplicas, traffic.BucketReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 300, MinBefore: 100, MinDuring: 20, MinAfter: 20,
					Drained: []string{traffic.OrdersStream, traffic.OrdersBucket}}),
			}
			if r.Plan.Revision >= dryRunRevision {
				claims = append(claims, dryRunWasKilled())
			}
			return claims
		},
	}
}

// recoverNextToOthers returns the steps that try to recover one node while the other nodes run. That node is stopped
// first, or the command would refuse merely because the node's own port answers.
func recoverNextToOthers(p *engine.Plan) []engine.Step {
	const stopped = "stopped"
	steps := []engine.Step{
		engine.Choose(stopped, faults.Random(1)),
		engine.Do("stop one node", func(ctx context.Context, r *engine.Run) error {
			return r.StopNode(ctx, r.Chosen[stopped][0], syscall.SIGTERM)
		}),
		onNode(stopped, recoverRefused, []string{wording.RecoverRefused}, "recover", "--yes"),
		startChosen("start that node again", stopped),
	}
	if p.Revision >= dryRunRevision { // the claim "converged" counts these steps, also when it checks an older run
		steps = append(steps, engine.Converge("after the refused recovery"))
	}
	return steps
}

// startChosen starts the node that was chosen under the name chosen.
func startChosen(step, chosen string) engine.Step {
	return engine.Do(step, func(ctx context.Context, r *engine.Run) error {
		return r.StartNode(ctx, r.Chosen[chosen][0])
	})
}

// onNode runs a command of membershipd on the host of the chosen node. The measurement has its exit
// code, and whether its output contains one of the phrases.
func onNode(chosen, measurement string, phrases []string, args ...string) engine.Step {
	return engine.Do("membershipd "+strings.Join(args, " "), func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, commandLimit)
		defer cancel()
		id := r.Chosen[chosen][0]
		n, ok := r.Node(id).(cluster.Commanded)
		if !ok {
			return fmt.Errorf("no commands can run on %s", id)
		}
		out, exit, err := n.Command(ctx, args...)
		if err != nil {
			return err
		}
		said := slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(out, phrase) })
		r.Measure(measurement, out, map[string]any{"exit": exit, "said": said}, id)
		return nil
	})
}

// commandWorks claims that a command of onNode ended with that exit code and said what it should.
func commandWorks(id, text, measurement string, exit check.Bound) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{measurement}, Min: 1,
		Bounds: []check.Bound{exit, check.Exactly("said", 1)}})
}
