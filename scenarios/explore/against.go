package explore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/bits"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/spelling"
)

// The values of [Finding.Baseline].
const (
	baselinePasses = "passes"    // so the change is to blame
	baselineFails  = "fails too" // about as often
	undecided      = "undecided" // the failure is too rare to tell

	accepted = "undecided, but accepted" // by the reviewed list
)

const (
	// comparedRuns is how many variations each build gets at most.
	comparedRuns = 40
	// byChance is how likely equal builds are, at most, to show a difference that counts.
	byChance = 1. / 128
	// ownShare is the part of the one-sided failures that a bad build is expected to have.
	ownShare = .95
	// sameRate is how many failures of the build under test each one of the baseline excuses.
	sameRate = 1.5
)

// Against returns a Setup whose explorations also try each failure on another build of the same program. Only
// those that the baseline lacks are then findings, and each [Finding.Loss]. With an experiment, the build
// replaces its server. log gets what is built, and the progress of each comparison; it may be nil.
//
// If one daemon has no --failover-after, the other gets the value that equals it.
func (s Setup) Against(ctx context.Context, build string, log io.Writer) (Setup, error) {
	b, err := program.Named(ctx, build, program.Options{GOOS: program.Simulated, Log: log})
	if err != nil {
		return s, err
	}
	if b.Kind != s.job.Build.Kind {
		return s, fmt.Errorf("the baseline is %s, and the build under test is %s: compare two builds of one program",
			b.Kind, s.job.Build.Kind)
	}
	s.FailoverAfter = cmp.Or(Offset(failover.Common(s.job.Build, b)), s.FailoverAfter)
	failover.Explain(log, s.job.Build, b)
	base := s
	base.Build, base.Mutant, b.Source = b.Name(), "", ""
	base.job.Build, base.job.NATSServer = b, b
	s.baseline, s.comparisons = &base, log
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
	case c.baseline > 0 && float64(c.own) <= sameRate*float64(c.baseline):
		return baselineFails
	}
	return undecided
}

// settled reports whether more variations are unlikely to change the verdict.
func (c comparison) settled() bool {
	noWorse := c.own <= c.baseline && (c.baseline > 2 || c.runs >= comparedRuns/2)
	return c.verdict == baselinePasses || noWorse || c.runs == comparedRuns
}

// rates sums up the comparisons of one cause over a whole search.
type rates struct {
	sum              comparison
	shared, oneSided uint // failing runs, by whether their repetition on the baseline failed too
}

// begin counts a failing run. It returns what is known without variations, and whether they are due. If no single
// run matters, they are due only the first, second, fourth time and so on.
func (t *rates) begin(f Finding, shared bool) (_ comparison, vary bool) {
	switch {
	case t.sum.verdict == baselinePasses:
		return t.sum, false
	case shared: // the baseline's failure excuses this run alone
		t.shared++
		return comparison{}.with(true, true), bits.OnesCount(t.shared) == 1
	}
	t.oneSided++
	if f.Known == "" && !f.Loss || bits.OnesCount(t.oneSided) == 1 {
		return comparison{}, true // this run was chosen for failing, so it is no evidence against the build
	}
	t.sum.verdict = t.sum.decide()
	return t.sum, false
}

// add returns the comparison that counts for a run. The sum can blame the build. It does not overrule a run's own
// variations otherwise, because a new bug may share its cause with an old one.
func (t *rates) add(c comparison) comparison {
	switch s := t.sum; baselinePasses {
	case s.verdict:
	case c.verdict:
		t.sum = c
	default:
		t.sum = comparison{runs: s.runs + c.runs, own: s.own + c.own, baseline: s.baseline + c.baseline,
			both: s.both + c.both}
		if t.sum.verdict = t.sum.decide(); t.sum.verdict != baselinePasses {
			return c
		}
	}
	return t.sum
}

// compare repeats a failing run on the baseline. One run says little about rates, so variations on both builds
// decide. A signature can fit a new bug, so known failures are compared too.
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
		found := e.Finding(*r, f)
		cause := Cause{Name: f.Name(), Text: found.Cause, Bug: found.Known}
		e.mu.Lock()
		t := cmp.Or(e.rates[cause], &rates{})
		e.rates[cause] = t
		c, vary := t.begin(found, there.resembling(found) != nil)
		e.mu.Unlock()
		if vary {
			if c, err = e.confirm(ctx, *r, f, varied, c); err != nil {
				return fmt.Errorf("compare a run with the baseline: %w", err)
			}
			e.mu.Lock()
			c = t.add(c)
			e.mu.Unlock()
		}
		if c.verdict == undecided && r.symptoms[f].accepted {
			c.verdict = accepted
		}
		compared[f] = c
	}
	r.compared = compared
	return nil
}

// aside is the [Cause.Baseline] of a verdict.
func aside(verdict string, loss bool) string {
	if verdict == baselinePasses || loss {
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

// confirm adds variations to c. It prefers those of the failure's script: those of the run itself draw other requests.
func (e *explorer) confirm(ctx context.Context, r Result, f Failure, varied *pairs, c comparison) (comparison, error) {
	e.comparing(f, "this can take minutes")
	found := &shrinker{player: &player{Setup: e.Setup}, best: e.Finding(r, f), shown: r, report: func(int, Run) {}}
	if _, err := found.lift(ctx); err != nil {
		return c, err
	}
	if found.best.IsScript() {
		varied = &pairs{run: found.best.Run}
	}
	for n := 0; !c.settled(); n++ {
		both, err := e.pair(ctx, varied, n)
		if err != nil {
			return c, err
		}
		c = c.with(both[0].resembling(found.best) != nil, both[1].resembling(found.best) != nil)
		e.comparing(f, "it repeats in "+c.String())
	}
	return c, nil
}

func (e *explorer) comparing(f Failure, progress string) {
	e.mu.Lock() // Options.Report may write to the same place
	defer e.mu.Unlock()
	if e.comparisons != nil {
		_, _ = fmt.Fprintf(e.comparisons, "comparing %s: %s\n", f.Name(), progress)
	}
}

// SetAside reports whether a finding does not count: it is a known bug, or was not shown to be new in this build.
func (f Finding) SetAside() bool {
	return f.Known != "" || aside(f.Baseline, f.Loss) != ""
}

// Undecided counts the failures that were too rare for a comparison with the baseline, known bugs too.
func (s Summary) Undecided() (n int) {
	for _, c := range slices.Concat(s.Aside, s.Known) {
		if c.Baseline == undecided {
			n++
		}
	}
	return n
}
