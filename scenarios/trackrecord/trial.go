package trackrecord

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
)

// A trial confirms that a finding, the saved plan of a failed run, really shows a given nats-server bug. score.go runs
// one trial on the release that has the bug, and another on the release with the fix.

const (
	maxTrials        = 3  // findings that are tried for one bug
	trialRuns        = 24 // runs in one trial
	minReproductions = 2  // with fewer, a clean trial on the fixed release would mean nothing
)

// trial reruns a finding's plan on one release, with different random events in each run.
type trial struct {
	bug       sampledBug
	finding   explore.Finding
	release   string
	stopAfter int // the trial ends once this many runs have reproduced the bug
}

// runTrial runs a trial. It returns the number of runs that failed in the same way as the finding, and matched the
// bug's signature. setups caches the prepared releases; the caller must close them.
func (b Benchmark) runTrial(ctx context.Context, t trial, setups map[string]explore.Setup) (reproduced int, err error) {
	_, _ = fmt.Fprintf(b.Log, "rerunning %s on %s\n", t.finding.Name(), t.release)
	setup, ok := setups[t.release]
	if !ok {
		if setup, err = explore.Prepare(ctx, explore.Target{Build: buildOf(t.release)}, b.Log); err != nil {
			return 0, err
		}
		setups[t.release] = setup
	}
	for res, err := range explore.Variations(ctx, setup, t.finding.Run, trialRuns) {
		if slices.ContainsFunc(res.Failed, func(f explore.Failure) bool {
			return f.Name() == t.finding.Name() && bugs.AnyMatches(t.bug.Signatures, setup.Finding(res, f).Marks())
		}) {
			reproduced++
		}
		if err != nil || reproduced == t.stopAfter {
			return reproduced, err
		}
	}
	return reproduced, nil
}
