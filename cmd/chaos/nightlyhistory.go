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

const withoutBaseline = "The search compares the build with itself, so only losses are findings."

var errBaselineRequired = reports.StatusInconclusive.Errorf(
	"the policy has require_night_baseline, so the night must --explore against an earlier build")

// checkHistory stops a night before its first scenario if the plan or the policy needs a commit that git lacks.
func (n *night) checkHistory(ctx context.Context) error {
	for _, c := range n.plan {
		if err := program.CheckHistory(ctx, c.Build, program.Options{}); err != nil {
			return err
		}
	}
	gatesDaemon := slices.ContainsFunc(n.plan, func(c nightly.Column) bool {
		kind, _, _ := program.Parse(c.Build) // the plan is checked
		return c.Gate && kind == engine.DefaultKind
	})
	if !gatesDaemon || !n.policy.RequireRealUpgrade {
		return nil
	}
	if err := program.CheckHistory(ctx, program.LastRelease, program.Options{}); err != nil {
		return reports.StatusInconclusive.Errorf("the policy has require_real_upgrade: %v", err)
	}
	return nil
}

// chooseBaseline takes the first that it can build: the admitted build from git, its kept source, the last release,
// or the build under test. It may unpack a source into the empty folder scratch.
func (n *night) chooseBaseline(ctx context.Context, scratch string) error {
	if n.exploreFor == 0 {
		compares := slices.ContainsFunc(n.plan, func(c nightly.Column) bool { return c.FailoverRounds > 0 })
		if err := n.lackOfBaseline(); err != nil || !compares {
			return err
		}
	}
	missing := program.CheckHistory(ctx, n.baseline, program.Options{})
	if missing == nil {
		_, _, err := program.Parse(n.baseline)
		if err != nil {
			return fmt.Errorf("the baseline in %s: %w", nightly.NightsFile, err)
		}
		return nil
	}
	kept := filepath.Join(n.opts.Out, nightly.SourceFile)
	switch found, err := nightly.UnpackSource(kept, n.baseline, scratch); {
	case err != nil:
		return fmt.Errorf("read %s: %w; move it away to go on without it", kept, err)
	case found:
		n.baselineSource = scratch
		return nil
	}
	n.warn(fmt.Sprintf("NO BASELINE  %v", missing))
	if program.CheckHistory(ctx, program.LastRelease, program.Options{}) == nil {
		n.baseline = program.LastRelease
		n.warn("The last release takes its place.")
		return nil
	}
	if err := n.lackOfBaseline(); err != nil {
		return err
	}
	n.baseline = string(engine.DefaultKind)
	if n.exploreFor == 0 {
		return nil
	}
	n.warn(withoutBaseline + " A green night makes it the baseline: keep " + nightly.NightsFile + " and " +
		nightly.SourceFile + ".")
	return nil
}

// lackOfBaseline is the error of a night that compares with no earlier build, or nil if the policy allows that.
func (n *night) lackOfBaseline() error {
	if n.policy.RequireNightBaseline {
		return errBaselineRequired
	}
	return nil
}

// warn prints a line that --json must not hide.
func (n *night) warn(line string) {
	w := n.out
	if n.opts.JSON {
		w = os.Stderr
	}
	_, _ = fmt.Fprintln(printable(w), line)
}
