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

const thisPlatform = runtime.GOOS + "/" + runtime.GOARCH

// announce says for the whole night what will not run: what the plan skips on this platform, and
// what this machine is not set up for.
func (n *night) announce(ctx context.Context) {
	if !runner.Simulated(n.opts.Backend) {
		runner.AutoBackend(ctx) // what containers can do depends on the engine, which this asks
	}
	fixed := slices.Contains(runner.Backends(), n.opts.Backend) // otherwise each run chooses, and says so
	lacking := map[string][]string{}
	for _, c := range n.plan {
		n.saySkips(c, thisPlatform)
		run, _ := c.On(thisPlatform)
		for _, s := range run {
			if why := runner.Cannot(n.opts.Backend, s); fixed && why != "" && !slices.Contains(lacking[why], s.Name) {
				lacking[why] = append(lacking[why], s.Name)
			}
		}
	}
	for _, why := range slices.Sorted(maps.Keys(lacking)) {
		_, _ = fmt.Fprintf(n.text(), "CANNOT RUN  %s: %s\n", strings.Join(lacking[why], ", "), why)
	}
	if len(lacking) > 0 {
		_, _ = fmt.Fprintln(n.text(), "That makes the night red. Set this machine up, or list them in the plan's skip_on.")
	}
}

func (n *night) saySkips(c nightly.Column, platform string) {
	if _, skipped := c.On(platform); len(skipped) > 0 {
		_, _ = fmt.Fprintf(n.text(), "%s: on %s the plan skips %s%s\n", c.Build, platform,
			strings.Join(nightly.Names(skipped), ", "), withoutGate(c, platform))
	}
}

// withoutGate ends a sentence about skipped scenarios if the gate cannot pass without them.
// Otherwise it returns "". A policy of the user is always applied.
func withoutGate(c nightly.Column, platform string) string {
	policy, _ := gate.Default() // without it nothing is required, and the gate reports the error
	required := c.SkippedOf(platform, policy.Require)
	if !c.Gate || c.Policy != "" || len(required) == 0 {
		return ""
	}
	return "; the deploy gate is not applied, because it requires " + strings.Join(required, ", ")
}

// platformOf says where proofs were made. Their report may be made elsewhere.
func platformOf(proofs []reports.Proof) string {
	if len(proofs) == 0 {
		return ""
	}
	return nightly.Platform(proofs[0].Evidence.Env)
}

// skippedCells stand in the matrix for the scenarios that the plan has skipped. They have no bundles.
func skippedCells(c nightly.Column, proofs []reports.Proof) (cells []reports.Proof) {
	platform := platformOf(proofs)
	due, skipped := c.On(platform)
	withoutSource := slices.DeleteFunc(due, func(s engine.Scenario) bool {
		if !s.NoCluster || len(proofs) == 0 {
			return true
		}
		run := proofs[0].Evidence.Plan
		return slices.Contains(slices.Concat(run.Regressions, run.Defaults), s.Name) && run.LeftOut[s.Name] == ""
	})
	for i, s := range append(skipped, withoutSource...) {
		if slices.ContainsFunc(proofs, func(p reports.Proof) bool { return p.Evidence.Scenario == s.Name }) {
			continue // it ran by another plan
		}
		run := proofs[0].Evidence
		why := "the plan skips it on " + platform + withoutGate(c, platform)
		if i >= len(skipped) {
			why = "it needs a real binary and its source"
		}
		cells = append(cells, reports.Proof{Status: reports.StatusNotRun, Why: why, Evidence: reports.Evidence{
			Scenario: s.Name, Doc: s.Doc, NotRun: why, Seed: run.Seed, Started: run.Started, Env: run.Env,
			Build: run.Build, Harness: run.Harness}})
	}
	return cells
}
