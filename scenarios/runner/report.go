package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/sut/cluster"
)

// fewProofs is the most proofs of which the table has every claim.
const fewProofs = 3

// report reads the bundles back, writes the index and prints the result.
func (s *session) report(ctx context.Context, runErr error, took time.Duration) ([]reports.Proof, error) {
	proofs, missing := s.readProofs()
	info := s.info()
	idxErr := outdir.WriteIndex(s.cfg.OutDir, info)
	result, resume := verdict(ctx, s, proofs, missing, errors.Join(runErr, idxErr)), ""
	if result != nil && !s.opts.forGate { // resuming the run would leave out the gate
		resume = s.resumeHint()
	}
	if s.opts.JSON {
		if err := json.NewEncoder(s.out).Encode(map[string]any{"run": info, "proofs": s.summary(proofs),
			"missing": missing, "stalled": s.summary(s.stalledProofs()), "resume": resume}); err != nil {
			return proofs, fmt.Errorf("print result: %w", err)
		}
	} else {
		detail := render.Claims
		_, failed := reports.Gravest(proofs) // passing claims would bury a failure
		if (len(proofs) > fewProofs || failed) && !s.opts.Claims {
			detail = render.Brief
		}
		_, _ = fmt.Fprintln(s.out)
		_ = render.PrintTable(s.out, proofs, detail)
		page := outdir.IndexHTML
		if len(proofs) == 1 {
			page = filepath.Join(proofs[0].Evidence.Scenario, bundle.ReportFile)
		}
		_, _ = fmt.Fprintln(s.out)
		for _, p := range s.stalledProofs() {
			printWrapped(s.out, "", fmt.Sprintf("%s ran twice. Its first run is inconclusive, and kept in %s: %s",
				p.Evidence.Scenario, filepath.Join(s.opts.Out, p.Evidence.Scenario+outdir.StalledSuffix), text.OneLine(p.Why)))
			_, _ = fmt.Fprintln(s.out)
		}
		s.printHeadline(proofs)
		printWrapped(s.out, "", fmt.Sprintf("%s in %v; report: %s", countScenarios(len(proofs)), took.Round(time.Second),
			filepath.Join(s.opts.Out, page)))
		if len(s.list) > 1 || !failed { // it would only repeat the diagnosis
			_ = render.PrintFamilies(s.out, s.withMissing(proofs))
		}
		if resume != "" {
			_, _ = fmt.Fprintln(s.out, "to go on:", text.Printable(resume)) // on one line, to be copied
		}
	}
	return proofs, result
}

// printHeadline describes the scenarios that did not pass. The scenarios that a first failure has cut off share one
// line, unless they have already shown a failure of their own.
func (s *session) printHeadline(proofs []reports.Proof) {
	if !s.endedAtFailure {
		_ = render.PrintHeadline(s.out, s.withMissing(proofs), s.nextCommand)
		return
	}
	finished := slices.DeleteFunc(slices.Clone(proofs), func(p reports.Proof) bool {
		return p.Evidence.Interrupted && !p.ShowsFailure()
	})
	if cutOff := len(s.list) - len(finished); cutOff > 0 {
		printWrapped(s.out, "", "The run ended at its first failure, so "+countScenarios(cutOff)+" did not finish.")
		_, _ = fmt.Fprintln(s.out)
	}
	_ = render.PrintHeadline(s.out, finished, s.nextCommand)
}

func (s *session) reportOf(scenario string) string {
	return filepath.Join(s.opts.Out, scenario, bundle.ReportFile)
}

// missing lists the capabilities that the backend lacks, for the index.
func (s *session) missing() []string {
	var out []string
	for c, why := range s.backend().Missing() {
		out = append(out, fmt.Sprintf("%s: %s", c, why))
	}
	slices.Sort(out)
	return out
}

// command returns the command that repeats the run.
func (s *session) command() string {
	if len(s.list) == 1 && s.list[0].Command != nil {
		return s.list[0].Command(engine.Settings{Seed: s.cfg.Seed, Env: s.cfg.Env, Build: s.cfg.Build.Build})
	}
	if s.cfg.Source == "" || s.opts.Race || s.opts.FileSystem != "" {
		return s.commandWithoutMake(s.opts.Scenarios) + s.regressionsArgument(" --regressions ")
	}
	c := fmt.Sprintf("make chaos SEED=%d SCENARIO=%s", s.cfg.Seed,
		strings.ReplaceAll(cmp.Or(s.opts.Scenarios, label.Default), " ", ""))
	if server := s.cfg.Build.ServerForMake(); server != "" {
		c += " NATS=" + server
	}
	if s.opts.SUT != string(cluster.Membershipd) {
		c += " SUT=" + s.opts.SUT
	}
	if s.opts.Full {
		c += " FULL=1"
	}
	return c + s.regressionsArgument(" REGRESSIONS=") + " BACKEND=" + s.usedBackend()
}

// usedBackend is the backend that repeats the run. Only "auto" moves some scenarios to processes again.
func (s *session) usedBackend() string {
	if len(s.cfg.OnProcesses) > 0 {
		return s.opts.Backend
	}
	return s.cfg.Backend
}

// commandWithoutMake repeats scenarios, comma separated, where there is no source tree.
func (s *session) commandWithoutMake(names string) string {
	c := "chaos run"
	if names != "" {
		c += " " + strings.ReplaceAll(names, ",", " ")
	}
	if s.cfg.Build.Selected {
		c += " --sut " + s.cfg.Build.Name()
	} else if s.opts.SUT != string(cluster.Membershipd) {
		c += " --sut " + s.opts.SUT
	}
	c += fmt.Sprintf(" --seed %d", s.cfg.Seed)
	if s.opts.Full {
		c += " --full"
	}
	if s.opts.FileSystem != "" {
		c += " --file-system " + string(s.opts.FileSystem)
	}
	if s.opts.Race {
		c += " --race"
	}
	return c + " --backend " + s.usedBackend()
}

func (s *session) readProofs() (proofs []reports.Proof, missing []string) {
	for _, sc := range s.list {
		p, err := bundle.ReadProof(filepath.Join(s.cfg.OutDir, sc.Name))
		if err != nil {
			missing = append(missing, fmt.Sprintf("%s (%v)", sc.Name, err))
			continue
		}
		proofs = append(proofs, p)
	}
	return proofs, missing
}

// stalledProofs returns the first runs of the scenarios that were repeated.
func (s *session) stalledProofs() (proofs []reports.Proof) {
	for _, sc := range s.list {
		if p, err := bundle.ReadProof(filepath.Join(s.cfg.OutDir, sc.Name+outdir.StalledSuffix)); err == nil {
			proofs = append(proofs, p)
		}
	}
	return proofs
}

// withMissing adds an inconclusive proof for each scenario that left none.
func (s *session) withMissing(proofs []reports.Proof) []reports.Proof {
	all := slices.Clone(proofs)
	for _, sc := range s.list {
		if !slices.ContainsFunc(proofs, func(p reports.Proof) bool { return p.Evidence.Scenario == sc.Name }) {
			all = append(all, reports.Proof{Status: reports.StatusInconclusive, Why: "No proof was written.",
				Evidence: reports.Evidence{Scenario: sc.Name, Family: sc.Family}})
		}
	}
	return all
}

// verdict returns nil if every scenario passed. A failure outranks inconclusive results, and
// scenarios that are missing or were not run are no pass.
func verdict(ctx context.Context, s *session, proofs []reports.Proof, missing []string, err error) error {
	by := map[reports.Status][]string{}
	for _, p := range proofs {
		by[p.Status] = append(by[p.Status], p.Evidence.Scenario)
	}
	some := func(status reports.Status, names []string, what string) error {
		return status.Errorf("%d of %s %s: %s", len(names), countScenarios(len(s.list)), what, strings.Join(names, ", "))
	}
	notRun := s.required(by[reports.StatusNotRun])
	switch refused := refusedConfig(proofs); {
	case refused != nil:
		return refused
	case len(by[reports.StatusFail]) > 0:
		return some(reports.StatusFail, by[reports.StatusFail], "failed")
	case ctx.Err() != nil && s.sweepErr == nil:
		return reports.StatusInconclusive.Errorf("interrupted; the clusters are removed, the evidence so far is kept")
	case ctx.Err() != nil:
		return reports.StatusInconclusive.Errorf("interrupted; the evidence so far is kept, but %w", s.sweepErr)
	case s.sweepErr != nil:
		return reports.StatusInconclusive.Errorf("%w", s.sweepErr)
	case len(missing) > 0 || len(proofs) == 0:
		return reports.StatusInconclusive.Errorf("%w",
			errors.Join(fmt.Errorf("no proof was written for %s", strings.Join(missing, ", ")), err))
	case len(by[reports.StatusInconclusive]) > 0:
		names := by[reports.StatusInconclusive]
		return some(reports.StatusInconclusive, names, english.PluralWord(len(names), "is", "are")+" inconclusive")
	case len(notRun) > 0:
		return some(reports.StatusInconclusive, notRun, english.PluralWord(len(notRun), "was", "were")+" NOT RUN here")
	case err != nil: // every proof passed, but the suite or the index failed
		return reports.StatusInconclusive.Errorf("%w", err)
	}
	return nil
}

// refusal is how the reason of an early end quotes a nats-server that rejects its options. A place
// in the file is left out: it is one in the harness's copy.
var refusal = regexp.MustCompile(`has exited with code 1: nats-server: (?:\S+:\d+:\d+: )?(.+)\.$`)

// refusedConfig returns an error if the servers never ran with the user's configuration. That is a
// mistake in the input, and no failure of a cluster.
func refusedConfig(proofs []reports.Proof) error {
	for _, p := range proofs {
		if m := refusal.FindStringSubmatch(p.Stopped); m != nil && p.Evidence.Build.OwnConfig && p.Ops == 0 {
			return fmt.Errorf("nats-server refuses the configuration: %s", m[1])
		}
	}
	return nil
}

// required keeps the scenarios whose absence is not acceptable: those that were asked for by name,
// and the required families.
func (s *session) required(names []string) []string {
	if s.named {
		return names
	}
	var out []string
	for _, sc := range s.list {
		if slices.Contains(names, sc.Name) && (slices.Contains(scenarios.RequiredFamilies, sc.Family) ||
			isUserRegression(sc)) {
			out = append(out, sc.Name)
		}
	}
	return out
}

func (s *session) summary(ps []reports.Proof) []map[string]any {
	var out []map[string]any
	for _, p := range ps {
		one := map[string]any{"scenario": p.Evidence.Scenario, "status": p.Status, "why": p.Why,
			"claims": len(p.Claims), "ops": p.Ops, "again": p.Evidence.Command}
		if len(p.Evidence.NotExamined) > 0 {
			one["not_examined"] = p.Evidence.NotExamined
		}
		if failures := p.Failures(); len(failures) > 0 {
			one["failures"], one["next"] = failures, s.nextCommand(p)
		}
		if warnings := p.Warnings(); len(warnings) > 0 {
			one["warnings"] = warnings
		}
		out = append(out, one)
	}
	return out
}
