// Package restart has the scenarios in which nodes restart after edits, purges and expiry. Every
// replica must then hold what the acknowledged calls had left.
package restart

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate/story"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	fault = "restart"
	// absentHealed is the time in which the comparison of replicas heals a node that has missed an edit.
	absentHealed = 3 * time.Minute
	rereadEvery  = 5 * time.Second
)

// Figures of a measurement of one replica.
const (
	acknowledged = "acknowledged"
	held         = "held"
)

type streams = []*story.Stream

// Scenarios returns the family "restart".
func Scenarios() []engine.Scenario {
	killAll := []engine.Step{tell(), engine.Inject(fault, faults.Kill(), faults.All()), engine.Heal(fault)}
	kill := scenario("restart-kill", "all nodes are killed right after", 0, killAll...)
	kill.Nightly = false

	periodic := scenario("restart-periodic-sync", "all nodes, with --sync 2m, are killed right after", 0, killAll...)
	periodic.Sync = "2m"

	power := scenario("restart-power", "all nodes lose power right after", 0,
		tell(), engine.PowerFail(fault, faults.All(), 0), engine.Heal(fault))
	power.Sync, power.PowerFS, power.Needs = "always", true, append(power.Needs, cluster.CapPowerFail)

	stop := scenario("restart-stop", "all nodes get SIGTERM right after", 0,
		tell(), engine.Inject(fault, faults.Stop(), faults.All()), engine.Heal(fault))

	absent := scenario("restart-absent", "a node is down during", absentHealed,
		engine.Inject(fault, faults.Kill(), faults.Follower(faults.MetaGroup)), tell(), engine.Heal(fault))
	absent.Seconds = 60
	return []engine.Scenario{kill, periodic, power, stop, absent}
}

func scenario(name, when string, healWithin time.Duration, steps ...engine.Step) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "restart", Only: cluster.Membershipd, Nightly: true, Seconds: 15, Unsampled: true,
		Doc:   when + " edits, purges and expiry: every replica holds the same messages as before",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat(
				[]engine.Step{engine.StartAll(), engine.Converge("first start"), create(), engine.Converge("with the streams")},
				steps, []engine.Step{engine.WaitHealthy(), readReplicas(healWithin), engine.Converge("at the end")})
		},
		Claims: claims,
	}
}

func claims(r *engine.Run) (cs []reports.Claim) {
	var targets []string
	for _, s := range story.All() {
		targets = append(targets, "BUS/"+s.Name)
		cs = append(cs, engine.Claim(s.Name, s.Claim+", on every replica.",
			check.Measured{Names: []string{s.Name}, Nodes: len(r.Plan.Nodes()), Same: [][2]string{{acknowledged, held}}}))
	}
	return append(cs, engine.ReplicasAgree(targets...), engine.Converged(r), engine.FaultsInForce(r))
}

func create() engine.Step {
	return withStreams("create a stream for each story", func(ctx context.Context, _ *engine.Run, all streams) error {
		return each(all, func(s *story.Stream) error { return s.Create(ctx) })
	})
}

// tell makes the calls in rounds, so that all stories end at the same moment. The steps follow each round.
func tell(between ...engine.Step) engine.Step {
	return withStreams("publish, edit, purge and expire", func(ctx context.Context, r *engine.Run, all streams) error {
		longest := slices.MaxFunc(all, func(a, b *story.Stream) int { return a.Left() - b.Left() })
		var err error
		for left := longest.Left(); left > 0 && err == nil; left-- {
			err = each(all, func(s *story.Stream) error {
				if left > s.Left() {
					return nil
				}
				return s.Next(ctx)
			})
			for i := 0; i < len(between) && err == nil; i++ {
				err = between[i].Do(ctx, r)
			}
		}
		return err
	})
}

// readReplicas records what each replica holds. One that differs is read again until healWithin is over.
func readReplicas(healWithin time.Duration) engine.Step {
	return withStreams("read every replica", func(ctx context.Context, r *engine.Run, all streams) error {
		deadline := time.Now().Add(healWithin)
		return each(all, func(s *story.Stream) error {
			for _, node := range r.Plan.Nodes() {
				got, err := s.ReadReplica(ctx, r.Env, node)
				for got != s.Want() && time.Now().Before(deadline) && await.Sleep(ctx, rereadEvery) {
					r.Note("a replica is not healed yet", s.Name+" "+got, node)
					got, err = s.ReadReplica(ctx, r.Env, node)
				}
				if err != nil {
					return err
				}
				r.Measure(s.Name, "", map[string]any{acknowledged: s.Want(), held: got}, node)
			}
			return nil
		})
	})
}

func withStreams(name string, do func(context.Context, *engine.Run, streams) error) engine.Step {
	return engine.Do(name, func(ctx context.Context, r *engine.Run) error {
		return r.Env.With(ctx, "stories", func(c *workload.Client) error {
			var all streams
			for _, s := range story.All() {
				all = append(all, &story.Stream{Story: s, Client: c})
			}
			return do(ctx, r, all)
		})
	})
}

// each calls f for all streams at once.
func each(all streams, f func(*story.Stream) error) error {
	var g errgroup.Group
	for _, s := range all {
		g.Go(func() error {
			if err := f(s); err != nil {
				return fmt.Errorf("stream %s: %w", s.Name, err)
			}
			return nil
		})
	}
	return engine.ClusterFailed(g.Wait())
}
