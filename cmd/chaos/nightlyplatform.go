package main

import (
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/runner"
)

// This file tells the user which scenarios a nightly run leaves out and why, both before the run and in its report.
// The report is a matrix with a column for each build, and a proof (the result of one scenario) in each cell. The plan
// can skip a column's scenarios on some platforms (skip_on). The deploy gate decides from a column's proofs whether
// the build may be deployed.

const thisPlatform = runtime.GOOS + "/" + runtime.GOARCH

// printWillNotRun prints up front which scenarios will not run: those that the plan skips on this platform, and those
// that this machine is not set up for.
func (n *nightlyRun) printWillNotRun(ctx context.Context) {
	if !runner.Simulated(n.opts.Backend) {
		runner.AutoBackend(ctx) // queries the container engine, whose capabilities runner.Cannot needs
	}
	backendFixed := slices.Contains(runner.Backends(), n.opts.Backend) // otherwise each run picks and reports its backend
	cannotRun := map[string][]string{}                                 // scenario names by reason
	for _, c := range n.plan {
		n.printSkips(c, thisPlatform)
		planned, _ := c.SplitByPlatform(thisPlatform)
		for _, s := range planned {
			if why := runner.Cannot(n.opts.Backend, s); backendFixed && why != "" && !slices.Contains(cannotRun[why], s.Name) {
				cannotRun[why] = append(cannotRun[why], s.Name)
			}
		}
	}
	for _, why := range slices.Sorted(maps.Keys(cannotRun)) {
		_, _ = fmt.Fprintf(n.textOutput(), "CANNOT RUN  %s: %s\n", strings.Join(cannotRun[why], ", "), why)
	}
	if len(cannotRun) > 0 {
		_, _ = fmt.Fprintln(n.textOutput(), "The nightly run cannot pass. Install what these scenarios need, or list them "+
			"under skip_on in the plan.")
	}
}

func (n *nightlyRun) printSkips(c nightly.Column, platform string) {
	if _, skipped := c.SplitByPlatform(platform); len(skipped) > 0 {
		_, _ = fmt.Fprintf(n.textOutput(), "%s: on %s the plan skips %s%s\n", c.Build, platform,
			strings.Join(nightly.Names(skipped), ", "), gateSkipReason(c, platform))
	}
}

// gateSkipReason returns a clause, starting with "; ", that explains why the deploy gate is not applied to a
// column: the plan skips scenarios on this platform that the default policy requires. It returns "" in all other
// cases. A policy given with --policy is always applied.
func gateSkipReason(c nightly.Column, platform string) string {
	policy, _ := gate.Default() // on error nothing is required here, and the gate itself reports the error
	required := c.SkippedSelectors(platform, policy.Require)
	if !c.Gate || c.Policy != "" || len(required) == 0 {
		return ""
	}
	return "; the deploy gate is not applied, because it requires " + strings.Join(required, ", ")
}

// platformOf returns the GOOS/GOARCH on which the proofs were made, or "" if there are none. It may differ from
// the platform that writes the report.
func platformOf(proofs []reports.Proof) string {
	if len(proofs) == 0 {
		return ""
	}
	return nightly.Platform(proofs[0].Evidence.Env)
}

// skippedCells returns "not run" placeholders for the matrix. They stand for the scenarios that the plan skips on the
// proofs' platform, and for the Go test scenarios that the run dropped because it lacked the build's source.
func skippedCells(c nightly.Column, proofs []reports.Proof) (cells []reports.Proof) {
	platform := platformOf(proofs)
	planned, skipped := c.SplitByPlatform(platform)
	// A scenario without a cluster runs Go tests on the build's source. If the source is not available, the runner
	// removes the scenario from the lists in its own plan, or records it in LeftOut. Keep only those scenarios.
	withoutSource := slices.DeleteFunc(planned, func(s engine.Scenario) bool {
		if !s.Mode.NoCluster || len(proofs) == 0 {
			return true
		}
		runPlan := proofs[0].Evidence.Plan // the same in all proofs of a run
		knownForBuild := slices.Contains(slices.Concat(runPlan.Regressions, runPlan.Defaults), s.Name)
		leftOut := runPlan.LeftOut[s.Name] != ""
		return knownForBuild && !leftOut
	})
	for i, s := range append(skipped, withoutSource...) {
		if slices.ContainsFunc(proofs, func(p reports.Proof) bool { return p.Evidence.Scenario == s.Name }) {
			continue // the shards ran it anyway, under a different plan
		}
		run := proofs[0].Evidence
		why := "the plan skips it on " + platform + gateSkipReason(c, platform)
		if i >= len(skipped) { // s comes from withoutSource
			why = "it needs a real binary and its source"
		}
		cells = append(cells, reports.Proof{Status: reports.StatusNotRun, Why: why, Evidence: reports.Evidence{
			Scenario: s.Name, Doc: s.Doc, NotRun: why, Seed: run.Seed, Started: run.Started, Env: run.Env,
			Build: run.Build, Harness: run.Harness}})
	}
	return cells
}
