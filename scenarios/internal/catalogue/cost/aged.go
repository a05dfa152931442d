package cost

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file implements the scenario "aged-store", which finds costs that appear only after many writes. The build
// under test and plain nats-server receive the same writes (aged_data.go) and are measured (aged_meter.go) at each
// of two store sizes. Each figure must stay within a budget.
//
// A figure is one named measured quantity, such as the megabytes that the nodes read. For example, the budget
// "bucket-files" allows a bucket with 10 MB of live data to use 2 × 10 MB of files, plus a margin of one block. Steps
// record the figures in the run's history with r.Measure. Each budget becomes a claim, which check.Measured evaluates
// from those records: its Bounds must hold, and it is inconclusive if its Needs do not.

// storeSizes are the factors by which the write counts of the datasets are multiplied. The same store is grown from one
// size to the next.
var storeSizes = []int{1, 10}

// A budget limits a figure of the build under test to ratio times a baseline figure, plus margin. The margin is the
// same at every size, so it cannot hide a cost that grows with the store.
type budget struct {
	id, claimText    string
	figure, baseline string
	ratio, margin    float64
}

// A survey is a measurement together with the budgets for its figures.
type survey struct {
	what    string
	measure func(*agedCluster, context.Context) (figures, error)
	tries   int                     // maximum number of measurements
	combine func([]float64) float64 // reduces a figure's values from all tries to one
	budgets []budget
}

const (
	plainPrefix  = "plain_"       // prefix of the figures measured on plain nats-server
	excessFigure = "above_budget" // the figure that the claims check: how far the budget is exceeded
)

// surveys lists the measurements. Their budgets have these reasons:
//
//   - idle-reads: heartbeats and probes fit into the margin, but one pass over the smaller backlog does not.
//   - bucket-files: the server compacts a block when it is half empty, but never the last block.
//   - catch-up-processor: a correct build needs about 1.5 times nats-server's CPU time, and a busy machine moves each
//     figure by a third. The margin allows for the control plane.
//   - catch-up-memory: the node also verifies its blocks, and Go lets the heap double between two collections.
var surveys = []survey{
	// Background jobs that run every minute or two also read the store. Taking the minimum excludes them.
	{what: "the idle nodes", measure: (*agedCluster).measureIdle, tries: 8, combine: slices.Min[[]float64],
		budgets: []budget{
			{id: "idle-reads", claimText: "Idle nodes do not keep rereading their backlog from disk.",
				figure: readMB, baseline: backlogMB, ratio: 0, margin: 2},
			{id: "bucket-files", claimText: "A bucket's files take at most twice the size of its live data, plus one block.",
				figure: filesMB, baseline: liveMB, ratio: 2, margin: blockMB},
		}},
	{what: "a restart with a catch-up", measure: (*agedCluster).measureCatchUp, tries: 3, combine: mean,
		budgets: []budget{
			{id: "catch-up-processor",
				claimText: "A node that catches up needs at most about 2.5 times the CPU time of nats-server.",
				figure:    cpuSeconds, baseline: plainPrefix + cpuSeconds, ratio: 2.5, margin: 0.5},
			{id: "catch-up-memory",
				claimText: "A node that catches up needs at most about 2.5 times the memory of nats-server.",
				figure:    peakMB, baseline: plainPrefix + peakMB, ratio: 2.5, margin: 32},
		}},
}

func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v / float64(len(values))
	}
	return m
}

// AgedStore returns the scenario "aged-store", which compares the build under test with plain nats-server on a
// store that has seen many writes.
func AgedStore() engine.Scenario {
	return engine.Scenario{
		Name: "aged-store", Family: "aged-store", Nightly: true, Seconds: 120,
		Doc: "this build and plain nats-server go through many bucket overwrites, a backlog and a restart, at two store " +
			"sizes: disk usage, idle disk reads, CPU time and memory stay within their budgets",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Load:  engine.Exclusive,
		// The server compacts blocks at the sync interval; with "always", only every two minutes.
		Cluster: engine.Cluster{TLS: true, Sync: "3s"},
		Mode:    engine.Mode{MeasuresCost: true},
		Observe: engine.Observe{Unsampled: true},
		Steps:   agedSteps,
		Claims:  agedClaims,
	}
}

func agedSteps(*engine.Plan) []engine.Step {
	p := &agedPair{}
	steps := []engine.Step{
		engine.StartAll(),
		engine.Converge("first start"),
		engine.Do("start plain nats-server, and create the streams on both clusters", p.start),
	}
	for _, size := range storeSizes {
		steps = append(steps, engine.Do(atSize("age the stores", size), func(ctx context.Context, _ *engine.Run) error {
			return p.both(func(s *agedCluster) error { return s.grow(ctx, size) })
		}))
		for _, s := range surveys {
			steps = append(steps, engine.Do(atSize("measure "+s.what, size), func(ctx context.Context, r *engine.Run) error {
				return s.record(r, size, func() (figures, error) { return p.measure(ctx, s) })
			}))
		}
	}
	return steps
}

func atSize(what string, size int) string { return fmt.Sprintf("%s at size %d", what, size) }

func agedClaims(r *engine.Run) []reports.Claim {
	cs := []reports.Claim{engine.Converged(r)}
	for _, s := range surveys {
		for _, b := range s.budgets {
			cs = append(cs, engine.Claim(b.id, b.claimText, b.checker()))
		}
	}
	return cs
}

func (b budget) checker() check.Measured {
	const nonZero = 0.001 // a figure of zero means that nothing was counted, which must not pass
	return check.Measured{Names: []string{b.id}, Min: len(storeSizes),
		Bounds: []check.Bound{check.AtMost(excessFigure, 0)},
		Needs:  []check.Bound{check.AtLeast(b.figure, nonZero), check.AtLeast(b.baseline, nonZero)}}
}

func (b budget) limit(f figures) float64 { return b.ratio*f[b.baseline] + b.margin }

// record runs the survey at one size and records a measurement for each budget. While a figure is above its budget,
// it measures again, up to s.tries times, to tell noise from a real cost.
func (s survey) record(r *engine.Run, size int, measure func() (figures, error)) error {
	values := map[string][]float64{}
	result := figures{}
	exceeded := func(b budget) bool { return result[b.figure] > b.limit(result) }
	for range s.tries {
		now, err := measure()
		if err != nil {
			return err
		}
		r.Note(atSize(s.what, size), fmt.Sprint(now))
		for name, v := range now {
			values[name] = append(values[name], v)
			result[name] = s.combine(values[name])
		}
		if !slices.ContainsFunc(s.budgets, exceeded) {
			break
		}
	}
	for _, b := range s.budgets {
		used, plain, limit := result[b.figure], result[plainPrefix+b.figure], b.limit(result)
		r.Measure(atSize(b.id, size), fmt.Sprintf("%s: %.2f, budget %.2f, nats-server %.2f", b.figure, used, limit, plain),
			map[string]any{b.figure: used, b.baseline: result[b.baseline], excessFigure: max(used-limit, 0)})
	}
	return nil
}

// An agedPair holds the two clusters. They are driven in parallel, so that a busy machine slows both equally.
type agedPair struct{ build, plain agedCluster }

func (p *agedPair) both(do func(*agedCluster) error) error {
	clusters := []*agedCluster{&p.build, &p.plain}
	return await.Each(len(clusters), func(i int) error { return clusters[i].wrapError(do(clusters[i])) })
}

func (p *agedPair) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.Build = r.Settings.NATSServer
	r.Note("reference", fmt.Sprintf("%s, %s", spec.Build, spec.Build.Digest))
	p.build.testCluster = &testCluster{Cluster: r.Cluster}
	if p.plain.testCluster, err = startCluster(ctx, r, "reference", spec); err != nil {
		return err
	}
	return p.both(func(s *agedCluster) error { return s.create(ctx, r) })
}

// measure runs a survey on both clusters. It returns the build's figures, plus nats-server's under [plainPrefix].
func (p *agedPair) measure(ctx context.Context, by survey) (figures, error) {
	if err := p.both(func(s *agedCluster) (err error) {
		s.measured, err = by.measure(s, ctx)
		return err
	}); err != nil {
		return nil, err
	}
	values := p.build.measured
	for name, v := range p.plain.measured {
		values[plainPrefix+name] = v
	}
	return values, nil
}
