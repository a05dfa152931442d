package explore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"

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
	// byChance is how likely equal builds are, at most, to show a difference that counts.
	byChance = 1. / 128
	// ownShare is the part of the one-sided failures that a bad build is expected to have.
	ownShare = .95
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

// A comparison counts the variations of a run that fail on each build, and on both.
type comparison struct {
	verdict                   string
	runs, own, baseline, both int
}

func (c comparison) String() string {
	if c.runs == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d, and %d on the baseline", c.own, c.runs, c.baseline)
}

// with adds a variation, given on which builds it has failed.
func (c comparison) with(own, baseline bool) comparison {
	c.runs++
	switch {
	case own && baseline:
		c.own, c.baseline, c.both = c.own+1, c.baseline+1, c.both+1
	case own:
		c.own++
	case baseline:
		c.baseline++
	}
	c.verdict = c.decide()
	return c
}

// decide is a sequential probability ratio test, so it may be asked after each variation. Only those count that
// fail on one build alone: eight against none are enough.
func (c comparison) decide() string {
	ratio := math.Pow(2*ownShare, float64(c.own-c.both)) * math.Pow(2*(1-ownShare), float64(c.baseline-c.both))
	switch {
	case ratio*byChance >= 1:
		return baselinePasses
	case c.baseline > 0 && c.own <= 2*c.baseline:
		return baselineFails
	}
	return undecided
}

// settled reports whether more variations are unlikely to change the verdict.
func (c comparison) settled() bool {
	hopeless := c.runs >= comparedRuns/2 && c.own == 0
	return c.verdict == baselinePasses || c.verdict == baselineFails && c.baseline > 2 || hopeless ||
		c.runs == comparedRuns
}

// compare repeats a failing run on the baseline. Builds that differ little mostly run in step. Once they have
// parted, a pass there proves little, so variations on both decide. A signature can fit a new bug, so known
// failures are compared too.
func (e *explorer) compare(ctx context.Context, r *Result) error {
	if e.baseline == nil || len(r.Failed) == 0 {
		return nil
	}
	there, err := Replay(ctx, *e.baseline, e.Finding(*r, r.Failed[0]), Output{})
	if err != nil && !errors.Is(err, ErrPasses) {
		return fmt.Errorf("repeat a run on the baseline: %w", err)
	}
	compared, varied := map[Failure]comparison{}, &pairs{run: r.Run}
	for _, f := range r.Failed {
		var c comparison
		found := e.Finding(*r, f)
		switch {
		case there.resembling(found) != nil:
			c.verdict = baselineFails
		case e.blamed(found):
			c.verdict = baselinePasses
		case found.Known == "" || e.doubts(found.Known):
			if c, err = e.confirm(ctx, *r, f, varied); err != nil {
				return fmt.Errorf("compare a run with the baseline: %w", err)
			}
		}
		if found.Known == "" || c.verdict == baselinePasses {
			compared[f] = c
		}
	}
	r.compared = compared
	return nil
}

// blamed reports whether an earlier run has shown that the baseline lacks a cause.
func (e *explorer) blamed(f Finding) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.summary.CauseOf(f.Name(), f.Cause) != nil
}

// doubts counts a known bug that a repetition on the baseline lacks. It reports whether that gets variations: the
// first, second, fourth time and so on. Known bugs are too frequent for more.
func (e *explorer) doubts(bug string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.oneSided[bug]++
	return bits.OnesCount(e.oneSided[bug]) == 1
}

// aside is the [Cause.Baseline] of a verdict.
func aside(verdict string) string {
	if verdict == baselinePasses {
		return ""
	}
	return verdict
}

// pairs are the variations of a run on the build under test and on the baseline. All its failures share them.
type pairs struct {
	run  Run
	done [][]Result
}

// pair returns the n-th, which is the next one at most.
func (s Setup) pair(ctx context.Context, p *pairs, n int) (both []Result, _ error) {
	if n < len(p.done) {
		return p.done[n], nil
	}
	run := p.run
	run.Seed += uint64(clusters + n) // a script was chosen for failing on the first ones
	for _, build := range []Setup{s, *s.baseline} {
		for res, err := range Variations(ctx, build, run, 1) {
			if err != nil {
				return nil, err
			}
			both = append(both, Result{Failed: res.Failed, symptoms: res.symptoms})
		}
	}
	p.done = append(p.done, both)
	return both, nil
}

// confirm prefers variations of the failure's script: those of the run itself draw other requests.
func (s Setup) confirm(ctx context.Context, r Result, f Failure, varied *pairs) (c comparison, _ error) {
	found := &shrinker{player: &player{Setup: s}, best: s.Finding(r, f), shown: r, report: func(int, Run) {}}
	if _, err := found.lift(ctx); err != nil {
		return c, err
	}
	if found.best.IsScript() {
		varied = &pairs{run: found.best.Run}
	}
	for !c.settled() {
		both, err := s.pair(ctx, varied, c.runs)
		if err != nil {
			return c, err
		}
		c = c.with(both[0].resembling(found.best) != nil, both[1].resembling(found.best) != nil)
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
		if c.Baseline == undecided {
			n++
		}
	}
	return n
}
