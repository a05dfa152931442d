package trackrecord

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
)

const (
	mostTrials   = 3  // findings of one bug
	trialRuns    = 24 // of a finding's plan on one release
	leastRepeats = 2  // with fewer, a pass of the fixing release says nothing
)

// A trial repeats the plan of a finding on a release, with other random events.
type trial struct {
	bug     drawnBug
	finding explore.Finding
	release string
	enough  int // it ends when so many runs have shown the bug
}

// try counts the runs that fail the finding's claim, with the signature of the bug. It adds what it
// builds to built.
func (b Benchmark) try(ctx context.Context, t trial, built map[string]explore.Setup) (shown int, err error) {
	_, _ = fmt.Fprintf(b.Log, "repeating %s on %s\n", t.finding.Name(), t.release)
	setup, ok := built[t.release]
	if !ok {
		if setup, err = explore.Prepare(ctx, explore.Target{Build: buildOf(t.release)}, b.Log); err != nil {
			return 0, err
		}
		built[t.release] = setup
	}
	for res, err := range explore.Variations(ctx, setup, t.finding.Run, trialRuns) {
		if slices.ContainsFunc(res.Failed, func(f explore.Failure) bool {
			return f.Name() == t.finding.Name() && bugs.AnyMatches(t.bug.Signatures, setup.Finding(res, f).Marks())
		}) {
			shown++
		}
		if err != nil || shown == t.enough {
			return shown, err
		}
	}
	return shown, nil
}
