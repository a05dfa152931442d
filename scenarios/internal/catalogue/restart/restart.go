// Package restart contains the scenarios that check that a restart does not change a stream's content.
//
// They run stories: fixed series of publishes, configuration updates, purges and expiries, each on its own stream
// (see package story). Nodes are killed, stopped or lose power during or right after the stories. Every replica
// must then hold exactly what the acknowledged calls left in the stream.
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
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	faultLabel = "restart"
	// absentHealTimeout is how long the daemon's replica comparison may take to resync a node that missed a
	// configuration update.
	absentHealTimeout = 3 * time.Minute
	rereadEvery       = 5 * time.Second

	// noResync gives a replica no time to be resynced: it must be correct when it is first read.
	noResync time.Duration = 0
)

// Names of the figures recorded for each replica: its expected content and its actual content.
const (
	figureAcknowledged = "acknowledged"
	figureHeld         = "held"
)

type streams = []*story.Stream

// Scenarios returns the scenarios of the family "restart".
func Scenarios() []engine.Scenario {
	killAll := []engine.Step{runStories(), engine.Inject(faultLabel, faults.Kill(), faults.All()), engine.Heal(faultLabel)}
	kill := scenario("restart-kill", "all nodes are killed right after", noResync, killAll...)
	kill.Nightly = false

	periodic := scenario("restart-periodic-sync", "all nodes, with --sync 2m, are killed right after", noResync,
		killAll...)
	periodic.Cluster.Sync = "2m"

	power := scenario("restart-power", "all nodes lose power right after", noResync,
		runStories(), engine.PowerFail(faultLabel, faults.All(), 0), engine.Heal(faultLabel)) // no unsynced page survives
	power.Cluster.Sync = "always"
	power.Cluster.PowerFS = true // a file system that can lose unsynced writes
	power.Needs = append(power.Needs, cluster.CapPowerFail)

	stop := scenario("restart-stop", "all nodes get SIGTERM right after", noResync,
		runStories(), engine.Inject(faultLabel, faults.Stop(), faults.All()), engine.Heal(faultLabel))

	absent := scenario("restart-absent", "one node is down during", absentHealTimeout,
		engine.Inject(faultLabel, faults.Kill(), faults.Follower(faults.MetaGroup)), runStories(), engine.Heal(faultLabel))
	absent.Seconds = 60
	return []engine.Scenario{kill, periodic, power, stop, absent}
}

// scenario returns a scenario that creates the streams, runs steps and then reads every replica. when is the
// beginning of its description. A replica that differs gets healWithin to be resynced.
func scenario(name, when string, healWithin time.Duration, steps ...engine.Step) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "restart", Only: cluster.Membershipd, Nightly: true, Seconds: 15,
		Observe: engine.Observe{Unsampled: true},
		Doc: when + " stream updates, purges and message expiry: afterwards every replica holds exactly the " +
			"expected messages",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat(
				[]engine.Step{engine.StartAll(), engine.Converge("first start"), createStreams(),
					engine.Converge("with the streams")},
				steps, []engine.Step{engine.WaitHealthy(), readReplicas(healWithin), engine.Converge("at the end")})
		},
		Claims: claims,
	}
}

// claims requires, for each story and on every node, that the content which readReplicas recorded as figureHeld equals
// the acknowledged content.
func claims(r *engine.Run) (cs []reports.Claim) {
	var targets []string
	for _, s := range story.All() {
		targets = append(targets, "BUS/"+s.Name) // ACCOUNT/STREAM
		cs = append(cs, engine.Claim(s.Name, s.Claim+", on every replica.",
			check.Measured{Names: []string{s.Name}, Nodes: len(r.Plan.Nodes()),
				Same: [][2]string{{figureAcknowledged, figureHeld}}}))
	}
	return append(cs, engine.ReplicasAgree(targets...), engine.Converged(r), engine.FaultsInForce(r))
}

func createStreams() engine.Step {
	return withStreams("create a stream for each story", func(ctx context.Context, _ *engine.Run, all streams) error {
		return forEachStream(all, func(s *story.Stream) error { return s.Create(ctx) })
	})
}

// runStories returns a step that runs all stories in rounds of one call each. Shorter stories start later, so that
// all end in the same round. The steps in between run after every round.
func runStories(between ...engine.Step) engine.Step {
	return withStreams("publish, edit, purge and expire", func(ctx context.Context, r *engine.Run, all streams) error {
		longest := slices.MaxFunc(all, func(a, b *story.Stream) int { return a.Left() - b.Left() })
		for left := longest.Left(); left > 0; left-- {
			err := forEachStream(all, func(s *story.Stream) error {
				if left > s.Left() { // this story has fewer calls left than there are rounds, so it has not begun
					return nil
				}
				return s.Next(ctx)
			})
			if err != nil {
				return err
			}
			for _, step := range between {
				if err := step.Do(ctx, r); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// readReplicas returns a step that records the content of each replica. A replica that differs from the expected
// content is read again until healWithin has passed.
func readReplicas(healWithin time.Duration) engine.Step {
	return withStreams("read every replica", func(ctx context.Context, r *engine.Run, all streams) error {
		deadline := time.Now().Add(healWithin)
		return forEachStream(all, func(s *story.Stream) error {
			for _, node := range r.Plan.Nodes() {
				got, err := s.ReadReplica(ctx, r.Env, node)
				for got != s.Want() && time.Now().Before(deadline) && await.Sleep(ctx, rereadEvery) {
					r.Note("a replica is not healed yet", s.Name+" "+got, node)
					got, err = s.ReadReplica(ctx, r.Env, node)
				}
				if err != nil {
					return err
				}
				r.Measure(s.Name, "", map[string]any{figureAcknowledged: s.Want(), figureHeld: got}, node)
			}
			return nil
		})
	})
}

// withStreams returns a step that connects a client and calls do with the stream of every story.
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

// forEachStream calls f for all streams in parallel.
func forEachStream(all streams, f func(*story.Stream) error) error {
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
