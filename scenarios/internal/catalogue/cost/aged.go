package cost

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// sizes multiply the amounts of aged_data.go. One store grows through them.
var sizes = []int{1, 10}

// A budget allows a figure of the build to be ratio times a baseline, plus margin. The margin is the same at each size,
// so it cannot hide a cost that grows with the store. scenarios/COST.md gives the reasons.
type budget struct {
	id, promise      string
	figure, baseline string
	ratio, margin    float64
}

// A survey is one way to measure, with the budgets for its figures.
type survey struct {
	what    string
	measure func(*agedSite, context.Context) (figures, error)
	tries   int // at most
	combine func([]float64) float64
	budgets []budget
}

const (
	ofPlain = "plain_" // before a figure of the cluster with nats-server
	excess  = "above_budget"
)

var surveys = []survey{
	// Jobs that run every minute or two read the store too. The quietest try has none of them.
	{"the idle nodes", (*agedSite).rest, 8, slices.Min[[]float64], []budget{
		{"idle-reads", "Idle nodes do not read their backlog again and again.", readMB, backlogMB, 0, 2},
		{"bucket-files", "A bucket's files take at most twice its live data and one block.", filesMB, liveMB, 2, blockMB},
	}},
	{"a restart with a catch-up", (*agedSite).restart, 3, mean, []budget{
		{"catch-up-processor", "A node that catches up needs at most about 2.5 times the processor time of nats-server.",
			processorS, ofPlain + processorS, 2.5, 0.5},
		{"catch-up-memory", "A node that catches up needs at most about 2.5 times the memory of nats-server.",
			peakMB, ofPlain + peakMB, 2.5, 32},
	}},
}

func mean(values []float64) (m float64) {
	for _, v := range values {
		m += v / float64(len(values))
	}
	return m
}

// AgedStore compares the build with plain nats-server on a store that has seen many writes.
func AgedStore() engine.Scenario {
	return engine.Scenario{
		Name: "aged-store", Family: "aged-store", Nightly: true, Seconds: 120,
		Doc: "the build and plain nats-server get overwritten buckets, a backlog and a restart, at one size and at ten " +
			"times that: files, idle reads, processor time and memory stay within their budgets",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Metered: true, Alone: true, Unsampled: true, TLS: true,
		Sync:   "3s", // the server compacts its blocks at this interval, and with "always" every two minutes
		Steps:  agedSteps,
		Claims: agedClaims,
	}
}

func agedSteps(*engine.Plan) []engine.Step {
	p := &agedPair{}
	steps := []engine.Step{
		engine.StartAll(),
		engine.Converge("first start"),
		engine.Do("start plain nats-server, and create the streams on both clusters", p.start),
	}
	for _, size := range sizes {
		steps = append(steps, engine.Do(atSize("age the stores", size), func(ctx context.Context, _ *engine.Run) error {
			return p.both(func(s *agedSite) error { return s.grow(ctx, size) })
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
			cs = append(cs, engine.Claim(b.id, b.promise, b.checker()))
		}
	}
	return cs
}

func (b budget) checker() check.Measured {
	const counted = 0.001 // a counter that stands still proves nothing
	return check.Measured{Names: []string{b.id}, Min: len(sizes), Bounds: []check.Bound{check.AtMost(excess, 0)},
		Needs: []check.Bound{check.AtLeast(b.figure, counted), check.AtLeast(b.baseline, counted)}}
}

func (b budget) limit(f figures) float64 { return b.ratio*f[b.baseline] + b.margin }

// record measures again while a figure is above its budget: a disturbance passes, and a cost stays.
func (s survey) record(r *engine.Run, size int, measure func() (figures, error)) error {
	all, result := map[string][]float64{}, figures{}
	exceeded := func(b budget) bool { return result[b.figure] > b.limit(result) }
	for range s.tries {
		now, err := measure()
		if err != nil {
			return err
		}
		r.Note(atSize(s.what, size), fmt.Sprint(now))
		for name, v := range now {
			all[name] = append(all[name], v)
			result[name] = s.combine(all[name])
		}
		if !slices.ContainsFunc(s.budgets, exceeded) {
			break
		}
	}
	for _, b := range s.budgets {
		used, plain, limit := result[b.figure], result[ofPlain+b.figure], b.limit(result)
		r.Measure(atSize(b.id, size), fmt.Sprintf("%s: %.2f, budget %.2f, nats-server %.2f", b.figure, used, limit, plain),
			map[string]any{b.figure: used, b.baseline: result[b.baseline], excess: max(used-limit, 0)})
	}
	return nil
}

// An agedPair works on both clusters at once, so that a busy machine slows them alike.
type agedPair struct{ build, plain agedSite }

func (p *agedPair) both(do func(*agedSite) error) error {
	sites := []*agedSite{&p.build, &p.plain}
	return await.Each(len(sites), func(i int) error { return sites[i].blame(do(sites[i])) })
}

func (p *agedPair) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.Build = r.Settings.NATSServer
	r.Note("reference", fmt.Sprintf("%s, %s", spec.Build, spec.Build.Digest))
	p.build.site = &site{Cluster: r.Cluster}
	if p.plain.site, err = startSite(ctx, r, "reference", spec); err != nil {
		return err
	}
	return p.both(func(s *agedSite) error { return s.create(ctx, r) })
}

func (p *agedPair) measure(ctx context.Context, by survey) (figures, error) {
	if err := p.both(func(s *agedSite) (err error) {
		s.measured, err = by.measure(s, ctx)
		return err
	}); err != nil {
		return nil, err
	}
	all := p.build.measured
	for name, v := range p.plain.measured {
		all[ofPlain+name] = v
	}
	return all, nil
}
