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
	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file compares the failures of the build under test with a baseline build, so that a search reports
// regressions and not the bugs that both builds share.
//
// Replaying a failing run on the baseline is not enough. A different binary can take a different course from
// the same seed, and the run was selected for failing on the build under test. So both builds run the same
// variations (the same faults with new random events), and a sequential test decides whether the build under
// test fails more often. For example, 8 failures against 0 blame the build under test, 3 against 3 count as a
// shared bug, and 2 against 0 in 40 variations are undecided.
//
// Failures are matched by their cause, which is their description without the details that vary between runs. A loss,
// in which membershipd lost or altered data, counts against the build even if the baseline shares it.

// The values of [Finding.Baseline].
const (
	baselinePasses    = "passes"    // the failure is a regression
	baselineFails     = "fails too" // the baseline fails about as often
	baselineUndecided = "undecided" // the failure is too rare to tell

	baselineAccepted = "undecided, but accepted" // bugs.Accepted lists the failure
)

const (
	// maxVariations is the maximum number of variations that a comparison runs on each build.
	maxVariations = 40
	// falsePositiveRate bounds the probability that a comparison of two equal builds reports a regression.
	falsePositiveRate = 1. / 128
	// regressionShare is the test's hypothesis for a regression: of the variations that fail on only one build, this
	// fraction fails on the build under test. For equal builds the fraction is one half.
	regressionShare = .95
	// maxRateRatio is how many times as often as the baseline the build under test may fail for the failure to
	// count as shared.
	maxRateRatio = 1.5
)

// Against returns a Setup whose explorations also try each failure on a baseline, which is another build of the
// same program. A failure is then a finding only if the baseline does not share it, or if [Finding.Loss] is
// set. With an experiment, the baseline replaces the experiment's server. log receives the progress of builds
// and comparisons; it may be nil.
//
// If one of the two daemons has no --failover-after flag, the other runs with the equivalent value.
func (s Setup) Against(ctx context.Context, build string, log io.Writer) (Setup, error) {
	b, err := program.Named(ctx, build, program.Options{GOOS: program.Simulated, Log: log})
	if err != nil {
		return s, err
	}
	if b.Kind != s.job.Build.Kind {
		return s, fmt.Errorf("the baseline is %s, and the build under test is %s: compare two builds of one program",
			b.Kind, s.job.Build.Kind)
	}
	s.FailoverAfter = cmp.Or(Offset(failover.CommonTimeout(s.job.Build, b)), s.FailoverAfter)
	failover.LogOverrides(log, s.job.Build, b)
	base := s
	base.Build = b.Name()
	base.Mutant = "" // a deliberately planted bug belongs only in the build under test
	b.Source = ""
	base.job.Build = b
	base.job.NATSServer = b
	s.baseline = &base
	s.comparisonLog = log
	return s, s.runner.Add(ctx, b)
}

// oldestRelease returns the server version that limits the features and settings of clusters. It is the older of the
// two builds' versions, because the baseline must be able to repeat every run.
func (s Setup) oldestRelease() string {
	own := s.job.Build.Version
	if s.baseline != nil && release.Before(s.baseline.job.Build.Version, own) {
		return s.baseline.job.Build.Version
	}
	return own
}

// A comparison counts the variations of a run and their failures.
type comparison struct {
	verdict          string // a value of Finding.Baseline
	runs             int    // variations, each of which ran on both builds
	testedFailures   int    // variations that failed on the build under test, including bothFailures
	baselineFailures int    // variations that failed on the baseline, including bothFailures
	bothFailures     int
}

func (c comparison) String() string {
	if c.runs == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d, and %d on the baseline", c.testedFailures, c.runs, c.baselineFailures)
}

// withVariation returns c with one more variation, given whether it failed on each build, and an updated verdict.
func (c comparison) withVariation(testedFailed, baselineFailed bool) comparison {
	c.runs++
	switch {
	case testedFailed && baselineFailed:
		c.testedFailures++
		c.baselineFailures++
		c.bothFailures++
	case testedFailed:
		c.testedFailures++
	case baselineFailed:
		c.baselineFailures++
	}
	c.verdict = c.decide()
	return c
}

// plus returns the comparison of the variations of c and o together.
func (c comparison) plus(o comparison) comparison {
	c.runs += o.runs
	c.testedFailures += o.testedFailures
	c.baselineFailures += o.baselineFailures
	c.bothFailures += o.bothFailures
	c.verdict = c.decide()
	return c
}

func (c comparison) showsRegression() bool { return c.verdict == baselinePasses }

// decide returns the verdict for the counts so far. It is a sequential probability ratio test, so its false
// positive rate holds even though it is evaluated after every variation. Only variations that fail on exactly
// one build enter the likelihood ratio. Eight against none are enough, since 1.9^8 > 128.
func (c comparison) decide() string {
	// Each such variation multiplies the ratio by its probability under a regression, divided by one half.
	onlyTested := float64(c.testedFailures - c.bothFailures)
	onlyBaseline := float64(c.baselineFailures - c.bothFailures)
	ratio := math.Pow(2*regressionShare, onlyTested) * math.Pow(2*(1-regressionShare), onlyBaseline)
	switch {
	case ratio*falsePositiveRate >= 1:
		return baselinePasses
	case c.baselineFailures > 0 && float64(c.testedFailures) <= maxRateRatio*float64(c.baselineFailures):
		return baselineFails
	}
	return baselineUndecided
}

// settled reports whether more variations are unlikely to change the verdict.
func (c comparison) settled() bool {
	// No worse is convincing once the baseline has failed three times, or half of the variations have run.
	noWorse := c.testedFailures <= c.baselineFailures && (c.baselineFailures > 2 || c.runs >= maxVariations/2)
	return c.showsRegression() || noWorse || c.runs == maxVariations
}

// causeStats accumulates the comparisons of one cause over a whole exploration.
type causeStats struct {
	sum      comparison // of all compared runs; no longer changes once it shows a regression
	shared   uint       // failing runs whose replay failed on the baseline too
	oneSided uint       // failing runs whose replay did not fail on the baseline
}

// startComparison counts a failing run; shared says whether its replay on the baseline failed too. It returns the
// comparison to start from, and whether the caller should run variations.
//
// Variations are expensive. They always run for a failure that is not shared, not a known bug and not a loss.
// For other failures they run only on the 1st, 2nd, 4th, 8th... occurrence, and never once the cause has been
// shown to be a regression.
func (t *causeStats) startComparison(f Finding, shared bool) (_ comparison, vary bool) {
	switch {
	case t.sum.showsRegression():
		return t.sum, false
	case shared: // the baseline's failure says nothing about other runs with this cause
		t.shared++
		const testedFailed, baselineFailed = true, true
		return comparison{}.withVariation(testedFailed, baselineFailed), isPowerOfTwo(t.shared)
	}
	t.oneSided++
	isKnownBug := f.Known != ""
	alwaysVary := !isKnownBug && !f.Loss
	if alwaysVary || isPowerOfTwo(t.oneSided) {
		return comparison{}, true // the run was selected for failing, so counting it would bias the test
	}
	t.sum.verdict = t.sum.decide()
	return t.sum, false
}

func isPowerOfTwo(n uint) bool { return bits.OnesCount(n) == 1 }

// add adds one run's comparison to the sum, and returns the comparison that decides the run. That is the sum if
// the sum shows a regression, and otherwise c. The sum never clears a run, because a new bug may have the same
// cause as an old bug.
func (t *causeStats) add(c comparison) comparison {
	if t.sum.showsRegression() {
		return t.sum
	}
	if c.showsRegression() {
		t.sum = c
		return c
	}
	t.sum = t.sum.plus(c)
	if t.sum.showsRegression() {
		return t.sum
	}
	return c
}

// compareWithBaseline compares each failure of r with the baseline, if there is one, and stores the results in
// r.compared. Failures that match a known bug are compared too, because a new bug can match an old signature.
func (e *explorer) compareWithBaseline(ctx context.Context, r *Result) error {
	if e.baseline == nil || len(r.Failed) == 0 {
		return nil
	}
	onBaseline, err := Replay(ctx, *e.baseline, e.Finding(*r, r.Failed[0]), Output{})
	if err != nil && !errors.Is(err, ErrPasses) {
		return fmt.Errorf("rerun on the baseline: %w", err)
	}
	compared := map[Failure]comparison{}
	cache := &variationCache{run: r.Run}
	for _, f := range r.Failed {
		found := e.Finding(*r, f)
		cause := causeKey{name: f.Name(), identity: *found.Identity, bug: found.Known}
		e.mu.Lock()
		stats := cmp.Or(e.statsByCause[cause], &causeStats{})
		e.statsByCause[cause] = stats
		shared := onBaseline.findSimilar(found) != nil
		c, vary := stats.startComparison(found, shared)
		e.mu.Unlock()
		if vary {
			if c, err = e.compareVariations(ctx, *r, f, cache, c); err != nil {
				return fmt.Errorf("compare a run with the baseline: %w", err)
			}
			e.mu.Lock()
			c = stats.add(c)
			e.mu.Unlock()
		}
		if c.verdict == baselineUndecided && r.symptoms[f].accepted {
			c.verdict = baselineAccepted
		}
		compared[f] = c
	}
	r.compared = compared
	return nil
}

// setAsideVerdict returns the value of [Cause.Baseline]: "" if the failure counts as a finding, and otherwise the
// verdict that sets it aside.
func setAsideVerdict(verdict string, loss bool) string {
	if verdict == baselinePasses || loss {
		return ""
	}
	return verdict
}

// variationCache caches the results of a run's variations, so that all failures of the run can share them.
type variationCache struct {
	run     Run
	results []resultPair // by variation
}

// A resultPair holds the failures of one variation on each build.
type resultPair struct{ tested, baseline Result }

// runOnBothBuilds returns the results of variation n, running it if it is not cached. n must not exceed
// len(cache.results).
func (s Setup) runOnBothBuilds(ctx context.Context, cache *variationCache, n int) (pair resultPair, err error) {
	if n < len(cache.results) {
		return cache.results[n], nil
	}
	run := cache.run
	// A script was selected for failing on one of its first clustersPerScript seeds, so skip those.
	run.Seed += uint64(clustersPerScript + n)
	if pair.tested, err = s.runVariation(ctx, run); err != nil {
		return resultPair{}, err
	}
	if pair.baseline, err = s.baseline.runVariation(ctx, run); err != nil {
		return resultPair{}, err
	}
	cache.results = append(cache.results, pair)
	return pair, nil
}

// runVariation runs one variation of run. The result has only the failures and their symptoms.
func (s Setup) runVariation(ctx context.Context, run Run) (failures Result, _ error) {
	for res, err := range Variations(ctx, s, run, 1) {
		if err != nil {
			return Result{}, err
		}
		failures = Result{Failed: res.Failed, symptoms: res.symptoms}
	}
	return failures, nil
}

// compareVariations adds variations to c until its verdict is settled. If the failure can be reproduced as a script,
// compareVariations varies the script, because variations of the original run would send different random requests.
func (e *explorer) compareVariations(ctx context.Context, r Result, f Failure, cache *variationCache,
	c comparison) (comparison, error) {
	e.logComparison(f, "this can take minutes")
	// The shrinker only tries to convert the run to a script, a fixed list of requests and faults. If that fails, best
	// stays the original finding.
	converter := &shrinker{player: &player{Setup: e.Setup}, best: e.Finding(r, f), bestResult: r,
		report: func(int, Run) {}}
	if _, err := converter.switchToScript(ctx); err != nil {
		return c, err
	}
	found := converter.best
	if found.IsScript() {
		cache = &variationCache{run: found.Run}
	}
	for n := 0; !c.settled(); n++ {
		pair, err := e.runOnBothBuilds(ctx, cache, n)
		if err != nil {
			return c, err
		}
		c = c.withVariation(pair.tested.findSimilar(found) != nil, pair.baseline.findSimilar(found) != nil)
		e.logComparison(f, "it repeats in "+c.String())
	}
	return c, nil
}

func (e *explorer) logComparison(f Failure, progress string) {
	e.mu.Lock() // Options.Report runs under this lock, and may write to the same writer
	defer e.mu.Unlock()
	if e.comparisonLog != nil {
		_, _ = fmt.Fprintf(e.comparisonLog, "comparing %s: %s\n", f.Name(), progress)
	}
}

// SetAside reports whether the finding does not count against the build: it matches a known bug, or it is not a
// loss and the comparison with the baseline did not show a regression.
func (f Finding) SetAside() bool {
	return f.Known != "" || setAsideVerdict(f.Baseline, f.Loss) != ""
}

// Undecided returns the number of causes, including known bugs, that were too rare to compare with the
// baseline.
func (s Summary) Undecided() (n int) {
	for _, c := range slices.Concat(s.Aside, s.Known) {
		if c.Baseline == baselineUndecided {
			n++
		}
	}
	return n
}
