package explore

import (
	"context"
	"fmt"
	"iter"

	"github.com/unibus/unibus/sut/cluster/simulation"
)

// A Chance says how likely a failure is from a moment on.
type Chance struct {
	At     Offset
	Runs   int
	Failed int
	Since  []string // what happened between the moment before and this one
}

// Why branches a failing run at several moments. From each of them it continues with the same
// faults and other random events. Where the share of failing runs jumps, something happened that
// made the failure likely.
func Why(ctx context.Context, s Setup, f Finding, moments, branches int, report func(Chance)) error {
	p, err := newPlayer(ctx, s, f.Start, Output{})
	if err != nil {
		return err
	}
	var taken []branchPoint
	end := f.FaultsFor
	every := end / Offset(moments)
	every -= every % Offset(timeSlice)
	every = max(every, Offset(timeSlice))
	res, err := p.repeat(ctx, f.Run, observer{
		pause: func(_ *simulation.World, _ *injector, at Offset, take func() branchPoint) {
			if at <= end && at%every == 0 {
				taken = append(taken, take())
			}
		},
	})
	if err != nil {
		return err
	}
	if res.Same(f) == nil {
		return ErrPasses
	}
	p.root.run.script = f.script
	taken = append([]branchPoint{p.root}, taken...)
	for i, m := range taken {
		c, err := p.chance(ctx, f, m, branches)
		if err != nil {
			return err
		}
		if i > 0 {
			c.Since = Run{Steps: stepsBetween(f.Steps, taken[i-1].at, m.at)}.Lines()
		}
		report(c)
	}
	return nil
}

// Variations repeats the workloads and faults of a run n times, with other random events. Every few
// runs it forms another cluster, because it may matter which node leads. It ends after an error.
func Variations(ctx context.Context, s Setup, run Run, n int) iter.Seq2[Result, error] {
	const sameCluster = 3
	return s.variations(ctx, run, n, sameCluster)
}

func (s Setup) variations(ctx context.Context, run Run, n int, sameCluster uint64) iter.Seq2[Result, error] {
	return func(yield func(Result, error) bool) {
		var p *player
		for i := range uint64(n) {
			var res Result
			var err error
			if start := run.Start; i%sameCluster == 0 {
				start.Seed += i
				p, err = newPlayer(ctx, s, start, Output{})
			}
			if err == nil {
				res, err = p.vary(ctx, run, i+1)
			}
			if !yield(res, err) || err != nil {
				return
			}
		}
	}
}

// chance continues from a moment several times.
func (p *player) chance(ctx context.Context, f Finding, m branchPoint, runs int) (Chance, error) {
	c := Chance{At: m.at, Runs: runs}
	for i := range runs {
		res, err := p.continueFrom(ctx, m, uint64(i)+1, stepsBetween(f.Steps, m.at, Offset(maxRun)), observer{})
		if err != nil {
			return c, fmt.Errorf("run %d from %v: %w", i+1, m.at, err)
		}
		if res.Same(f) != nil {
			c.Failed++
		}
	}
	return c, nil
}
