package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/spelling"
)

// The values of [Finding.Baseline].
const (
	baselinePasses = "passes"    // so the change is to blame
	baselineFails  = "fails too" // about as often
	undecided      = "undecided" // the failure is too rare to tell
)

const (
	// comparedRuns is how many variations each build gets at most.
	comparedRuns = 40
	// byChance is how likely equal builds may be to show a difference that counts: seven failures against none.
	byChance = 1. / 128
)

// Against returns a Setup whose explorations also try each failure on another build of the same program. Only
// those that the baseline lacks are then findings. With an experiment, the build replaces its server.
func (s Setup) Against(ctx context.Context, build string, log io.Writer) (Setup, error) {
	b, err := program.Named(ctx, build, program.Options{GOOS: program.Simulated, Log: log})
	if err != nil {
		return s, err
	}
	if b.Kind != s.job.Build.Kind {
		return s, fmt.Errorf("the baseline is %s, and the build under test is %s: compare two builds of one program",
			b.Kind, s.job.Build.Kind)
	}
	base := s
	base.Build, base.Mutant, b.Source = b.Name(), "", ""
	base.job.Build, base.job.NATSServer = b, b
	s.baseline = &base
	return s, s.runner.Add(ctx, b)
}

// release is the version whose features and settings clusters may draw: the baseline must have them too.
func (s Setup) release() string {
	own := s.job.Build.Version
	if s.baseline != nil && spelling.ReleaseBefore(s.baseline.job.Build.Version, own) {
		return s.baseline.job.Build.Version
	}
	return own
}

// A comparison counts the variations of a run that fail on each build.
type comparison struct {
	verdict             string
	runs, own, baseline int
}

func (c comparison) String() string {
	if c.runs == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d, and %d on the baseline", c.own, c.runs, c.baseline)
}

// decide is a sign test.
func (c comparison) decide() string {
	n := c.own + c.baseline
	chance, term := 0., math.Pow(.5, float64(n))
	for k := 0; k <= c.baseline; k++ {
		chance, term = chance+term, term*float64(n-k)/float64(k+1)
	}
	switch {
	case chance <= byChance:
		return baselinePasses
	case c.baseline > 0 && c.own <= 2*c.baseline:
		return baselineFails
	}
	return undecided
}

// compare repeats a failing run on the baseline. Builds that differ little mostly run in step. Once they have
// parted, a pass there proves little, so variations on both decide.
func (s Setup) compare(ctx context.Context, r *Result, blamed func(Finding) bool) error {
	news := slices.DeleteFunc(slices.Clone(r.Failed), func(f Failure) bool { return r.Known(f) != "" })
	if s.baseline == nil || len(news) == 0 {
		return nil
	}
	there, err := Replay(ctx, *s.baseline, s.Finding(*r, news[0]), Output{})
	if err != nil && !errors.Is(err, ErrPasses) {
		return fmt.Errorf("repeat a run on the baseline: %w", err)
	}
	r.compared = map[Failure]comparison{}
	for _, f := range news {
		switch found := s.Finding(*r, f); {
		case there.resembles(found):
			r.compared[f] = comparison{verdict: baselineFails}
		case blamed(found):
			r.compared[f] = comparison{verdict: baselinePasses}
		default:
			if r.compared[f], err = s.confirm(ctx, *r, f); err != nil {
				return fmt.Errorf("compare a run with the baseline: %w", err)
			}
		}
	}
	return nil
}

// blamed reports whether an earlier run has shown that the baseline lacks a cause.
func (e *explorer) blamed(f Finding) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.summary.CauseOf(f.Name(), f.Cause) != nil
}

// aside is the [Cause.Baseline] of a verdict.
func aside(verdict string) string {
	if verdict == baselinePasses {
		return ""
	}
	return verdict
}

// resembles reports whether a run fails as a finding does, whatever else its nodes have logged.
func (r Result) resembles(f Finding) bool {
	return slices.ContainsFunc(r.Failed, func(o Failure) bool {
		return o.Name() == f.Name() && sameCause(f.Cause, r.Cause(o))
	})
}

// confirm prefers variations of the failure's script: those of the run itself draw other requests.
func (s Setup) confirm(ctx context.Context, r Result, f Failure) (c comparison, err error) {
	found := &shrinker{player: &player{Setup: s}, best: s.Finding(r, f), shown: r, report: func(int, Run) {}}
	if _, err := found.lift(ctx); err != nil {
		return c, err
	}
	variation := found.best
	for c.verdict = undecided; c.runs < comparedRuns; {
		variation.Seed++
		own, errOwn := s.failures(ctx, variation, 1)
		there, err := s.baseline.failures(ctx, variation, 1)
		if err := cmp.Or(errOwn, err); err != nil {
			return c, err
		}
		c.own, c.baseline = c.own+own, c.baseline+there
		c.runs++
		c.verdict = c.decide()
		if c.verdict == baselinePasses || c.verdict == baselineFails && c.baseline > 2 {
			break
		}
	}
	return c, nil
}

// SetAside reports whether a finding does not count: it is a known bug, or was not shown to be new in this build.
func (f Finding) SetAside() bool {
	return f.Known != "" || aside(f.Baseline) != ""
}

// Undecided counts the failures that were too rare for a comparison with the baseline.
func (s Summary) Undecided() (n int) {
	for _, c := range s.Aside {
		if c.Baseline == undecided && s.cause(Cause{Name: c.Name, Text: c.Text, Baseline: baselineFails}) == nil {
			n++
		}
	}
	return n
}
