package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file finds the earlier builds that 'chaos nightly' needs. The main one is the baseline: the last build that
// passed a whole nightly run. The random search for failures (--explore) and the failover times are compared with it.
//
// Earlier builds are compiled from git, and a CI checkout often lacks their commits. If n.plan, the list of builds to
// test, names such a commit, the run fails. For the baseline and the last release, n.policy decides. It is the policy
// of the deploy gate, the check that a build must pass to be released.

const noBaselineWarning = "The search compares the build with itself, so only data loss counts as a finding."

var errBaselineRequired = reports.StatusInconclusive.Errorf(
	"the policy has require_night_baseline, so the nightly run must use --explore against an earlier build")

// checkHistory returns an error if the plan or the policy needs a commit that is missing from the git history, as
// in a shallow clone. It runs before the first scenario, so that the run fails early.
func (n *nightlyRun) checkHistory(ctx context.Context) error {
	for _, c := range n.plan {
		if err := program.CheckHistory(ctx, c.Build, program.Options{}); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(n.plan, n.needsLastRelease) {
		return nil
	}
	if err := program.CheckHistory(ctx, program.LastRelease, program.Options{}); err != nil {
		return reports.StatusInconclusive.Errorf("the gate needs an upgrade from the last release, unless the policy has "+
			"'require_real_upgrade: false': %v", err)
	}
	return nil
}

// needsLastRelease reports whether the deploy gate will demand that the column has upgraded from the last release.
func (n *nightlyRun) needsLastRelease(c nightly.Column) bool {
	kind, _, _ := program.Parse(c.Build) // nightly.Parse has validated the build and the scenarios
	if !c.Gate || kind != engine.DefaultKind {
		return false
	}
	if required := n.policy.RequireRealUpgrade; required != nil {
		return *required
	}
	planned, _ := c.SplitByPlatform(thisPlatform)
	return slices.ContainsFunc(planned, func(s engine.Scenario) bool { return s.Mode.FromPreviousBuild })
}

// chooseBaseline makes sure that n.baseline, initially the last build that passed, can be built. It uses the first of
// these that is available: that build from git, its saved source, the last release, or the build under test. Saved
// source is unpacked into scratch, which must be an empty directory.
func (n *nightlyRun) chooseBaseline(ctx context.Context, scratch string) error {
	if n.exploreDuration == 0 {
		comparesFailover := slices.ContainsFunc(n.plan, func(c nightly.Column) bool { return c.FailoverRounds > 0 })
		// The policy asks for a search against the baseline, so a failover comparison alone does not satisfy it.
		if err := n.requireBaseline(); err != nil {
			return err
		}
		if !comparesFailover {
			return nil // without a search or a failover comparison, nothing uses the baseline
		}
	}
	historyErr := program.CheckHistory(ctx, n.baseline, program.Options{})
	if historyErr == nil {
		// CheckHistory also accepts any name that is not a git revision, so validate the name, which comes from a file.
		_, _, err := program.Parse(n.baseline)
		if err != nil {
			return fmt.Errorf("the baseline in %s: %w", nightly.HistoryFile, err)
		}
		return nil
	}
	sourceFile := filepath.Join(n.opts.Out, nightly.SourceFile)
	switch found, err := nightly.UnpackSource(sourceFile, n.baseline, scratch); {
	case err != nil:
		return fmt.Errorf("read %s: %w; move the file elsewhere to continue without it", sourceFile, err)
	case found:
		n.baselineSource = scratch
		return nil
	}
	n.warn(fmt.Sprintf("NO BASELINE  %v", historyErr))
	if program.CheckHistory(ctx, program.LastRelease, program.Options{}) == nil {
		n.baseline = program.LastRelease
		n.warn("The last release is used as the baseline instead.")
		return nil
	}
	if err := n.requireBaseline(); err != nil {
		return err
	}
	n.baseline = string(engine.DefaultKind) // the build under test
	if n.exploreDuration == 0 {
		return nil
	}
	n.warn(noBaselineWarning + " If this nightly run passes, the build becomes the baseline. For that, " +
		"keep " + nightly.HistoryFile + " and " +
		nightly.SourceFile + ".")
	return nil
}

// requireBaseline is called when the run will not search against an earlier build. It returns an error if the policy
// requires such a search.
func (n *nightlyRun) requireBaseline() error {
	if n.policy.RequireNightBaseline {
		return errBaselineRequired
	}
	return nil
}

// warn prints a line that must be visible even with --json, in which case it goes to standard error.
func (n *nightlyRun) warn(line string) {
	w := n.out
	if n.opts.JSON {
		w = os.Stderr
	}
	_, _ = fmt.Fprintln(printable(w), line)
}
