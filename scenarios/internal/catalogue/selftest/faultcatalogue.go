// Package selftest has the scenarios that test the harness: each fault is measured, and none that is absent.
package selftest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// EveryFault is the name of the scenario that goes through the catalogue of faults.
const EveryFault = "every-fault"

const (
	leasedFor = 5 * time.Second // longer than a lease of the agent, so that its renewal is tested
	briefly   = time.Second
)

// AllFaults injects each fault of the catalogue once, on nodes that the seed chooses.
func AllFaults() engine.Scenario {
	return engine.Scenario{
		Name: EveryFault, Family: "faults", Seconds: 310, Nightly: true,
		Cluster: engine.Cluster{PowerFS: true},
		Doc: "each basic fault is injected under load: probes confirm that it takes effect, ends when healed, and affects " +
			"no other node",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapNetwork, cluster.CapStorage, cluster.CapResources,
			cluster.CapMemory, cluster.CapCounts, cluster.CapClock, cluster.CapPowerFail, cluster.CapDiskFaults},
		Steps: func(p *engine.Plan) []engine.Step {
			steps := []engine.Step{engine.Supervise()}
			for _, d := range faults.Catalogue() {
				for _, s := range oneFault(d, faults.Nodes(p.ShuffledNodes()[:d.MinVictims]...)) {
					steps = append(steps, ifPossible(d, s))
				}
			}
			return catalogue.UnderLoad(traffic.Writers(p), append(steps, engine.MoreOps(traffic.OpsBetween))...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, d := range faults.Catalogue() {
				if possible(r, d) {
					cs = append(cs, measuredClaim(d))
				}
			}
			cs = append(cs, traffic.StreamIntact(100), traffic.KVLinearizable(r, 60), traffic.KVDurable(), engine.Converged(r),
				traffic.ReplicasAgree(r), engine.EnoughTraffic(check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 50,
					MinAfter: 20, Drained: traffic.ReadBack(r)}))
			return append(cs, traffic.SettingsClaims(r)...)
		},
	}
}

// oneFault injects one fault. Clients rest while a disk is lost, see plannedFault.steps.
func oneFault(d faults.Definition, on faults.Selector) []engine.Step {
	hold := leasedFor
	if d.Group == "network" && !slices.Contains([]string{"isolate", "packet-loss", "half-open"}, d.Name) {
		hold = briefly // these three have tested the lease
	}
	steps := []engine.Step{
		engine.Inject(d.Name, d.New, on), engine.Hold(d.Name, hold), engine.Heal(d.Name), engine.Converge("after " + d.Name),
	}
	switch d.Name {
	case "kill-and-wipe":
		return catalogue.WithClientsPaused("before "+d.Name, steps...)
	case "wipe": // it needs a stopped node
		return catalogue.WithClientsPaused("before "+d.Name, engine.Inject("stop-for-wipe", faults.Stop(), on),
			engine.Inject(d.Name, d.New, on), engine.Heal(d.Name), engine.Heal("stop-for-wipe"),
			engine.Converge("after "+d.Name))
	}
	return steps
}

// NoopFaults takes every fault through its stages without injecting it.
func NoopFaults() engine.Scenario {
	return engine.Scenario{
		Name: "noop-faults", Family: "noop-faults", Seconds: 100,
		Cluster: engine.Cluster{PowerFS: true},
		Observe: engine.Observe{HealthHz: engine.ChartHz},
		Doc: "negative control: the probes of each basic fault run without the fault being injected, and must report " +
			"it as not active",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition},
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start")}
			for _, d := range faults.Catalogue() {
				steps = append(steps, engine.Do("do not inject "+d.Name, func(ctx context.Context, r *engine.Run) error {
					if !possible(r, d) {
						return nil
					}
					ids := []cluster.NodeID{"n2", "n3", "n1"}[:d.MinVictims]
					if d.Name == "wipe" {
						return noopOnStopped(ctx, r, d, ids)
					}
					return r.InjectNoop(ctx, d, ids)
				}))
			}
			return steps
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, d := range faults.Catalogue() {
				if possible(r, d) {
					cs = append(cs, noopClaim(d))
				}
			}
			return cs
		},
	}
}

// possible reports whether the backend can inject a fault.
func possible(r *engine.Run, d faults.Definition) bool {
	return r.Settings.Backend.Capabilities().Missing(d.Needs()...) == ""
}

// ifPossible skips a step that is about a fault, where the backend cannot inject it. A wait for
// convergence stays: claims count them.
func ifPossible(d faults.Definition, s engine.Step) engine.Step {
	do := s.Do
	if s.Kind != engine.KindConverge {
		s.Do = func(ctx context.Context, r *engine.Run) error {
			if !possible(r, d) {
				return nil
			}
			return do(ctx, r)
		}
	}
	return s
}

// noopOnStopped is for a fault of stopped nodes.
func noopOnStopped(ctx context.Context, r *engine.Run, d faults.Definition, ids []cluster.NodeID) error {
	stop := "stop-for-noop-" + d.Name
	if err := r.Inject(ctx, stop, faults.Stop(), faults.Nodes(ids...)); err != nil {
		return err
	}
	if err := errors.Join(r.InjectNoop(ctx, d, ids), r.Heal(ctx, stop)); err != nil {
		return err
	}
	return r.Converge(ctx, fmt.Sprintf("after %s was not injected", d.Name))
}
