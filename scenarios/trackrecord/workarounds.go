package trackrecord

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os/exec"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// membershipd has workarounds for bugs in nats-server. This file treats the daemon with one workaround switched off as
// a seeded bug (a mutant), to show that the regression scenarios would notice if the workaround stopped working.
//
// A mutant is caught if its scenario fails with one of its signatures. A signature names a claim (a checked statement
// about the run) and failure codes. A proof holds the verdicts of all claims of one run, and a mutantRun (mutants.go)
// is the state of one invocation of 'chaos mutants'.

// Workarounds returns additional seeded bugs for [Mutants]. Each is the daemon with one of its workarounds against
// data loss or an outage switched off. Their signatures list claims but no failure codes, because any failure of these
// claims counts as catching the bug.
func Workarounds() (seeded []regress.SeededBug) {
	for _, m := range regressions.Mutants() {
		bug := regress.SeededBug{Name: bugName(m.Workaround), Mistake: "the workaround " + m.Workaround + " is off",
			Scenario: m.Scenario.Name}
		for _, claim := range m.Claims {
			bug.Signatures = append(bug.Signatures, regress.Signature{Claim: claim, Codes: []string{}})
		}
		seeded = append(seeded, bug)
	}
	return seeded
}

// bugName returns the name of the seeded bug that switches a workaround off.
func bugName(workaround string) string { return "without-" + workaround }

// workaroundMutant returns the mutant for the named seeded bug, and false if the bug is not a switched-off workaround.
func workaroundMutant(bug string) (regressions.Mutant, bool) {
	for _, m := range regressions.Mutants() {
		if bugName(m.Workaround) == bug {
			return m, true
		}
	}
	return regressions.Mutant{}, false
}

// applicableBugs returns candidates without the workaround mutants that this run could not catch: all of them on the
// simulated backend, and otherwise the ones whose bug is fixed in the embedded nats-server.
func (m *mutantRun) applicableBugs(ctx context.Context, candidates []regress.SeededBug) ([]regress.SeededBug, error) {
	isWorkaround := func(b regress.SeededBug) bool { _, ok := workaroundMutant(b.Name); return ok }
	if !slices.ContainsFunc(candidates, isWorkaround) {
		return candidates, nil
	}
	if backend.Named(m.flags.Backend).Simulated {
		m.note("not tried: the workarounds, which need --backend docker or process")
		return slices.DeleteFunc(slices.Clone(candidates), isWorkaround), nil
	}
	fixed, err := fixedUpstream(ctx, m.opts.Source)
	return slices.DeleteFunc(slices.Clone(candidates), func(b regress.SeededBug) bool {
		if fixed[b.Name] {
			m.note("not tried: %s, because the embedded nats-server has the fix", b.Name)
		}
		return fixed[b.Name]
	}), err
}

// fixedUpstream reports, by seeded bug name, whether the nats-server embedded in the daemon already has the fix that
// makes the workaround unnecessary. source is the daemon's source directory.
func fixedUpstream(ctx context.Context, source string) (bugs map[string]bool, _ error) {
	daemon, err := program.Resolve(ctx, string(cluster.Membershipd), program.Options{Source: source})
	if err != nil {
		return nil, err
	}
	var list struct {
		Workarounds []struct {
			Name    string `json:"name"`
			FixedIn string `json:"fixed_in"`
		} `json:"workarounds"`
	}
	out, err := exec.CommandContext(ctx, daemon.Path, "workarounds", "--json").Output()
	if err == nil {
		err = json.Unmarshal(out, &list)
	}
	if err != nil {
		return nil, fmt.Errorf("list the daemon's workarounds: %w", err)
	}
	bugs = map[string]bool{}
	for _, w := range list.Workarounds {
		bugs[bugName(w.Name)] = w.FixedIn != "" && semver.Compare(daemon.Embeds, "v"+w.FixedIn) >= 0
	}
	return bugs, nil
}

// runWorkaroundMutant runs the mutant's scenario and writes its bundle. It also returns an error if the scenario fails
// as expected.
func runWorkaroundMutant(ctx context.Context, o runner.Options, m regressions.Mutant) error {
	o.Seeded = true
	m.Scenario.Doc = reports.WithoutWorkaround + m.Workaround + ", " + m.Scenario.Doc
	m.Scenario.Command = func(set engine.Settings) string {
		return fmt.Sprintf("make mutants MUTANT=%s SEED=%d", bugName(m.Workaround), set.Seed)
	}
	return runner.RunExperiment(ctx, &o, io.Discard, runner.Experiment{Scenario: m.Scenario, Server: o.SUT})
}

// checkWorkaroundMutant counts any failure of the mutant's claims as catching it. A cluster that served no operation
// does not count, because the daemon may simply have refused to start with the workaround off.
func checkWorkaroundMutant(m regressions.Mutant, p reports.Proof) regress.Finding {
	if p.Ops == 0 && !m.Scenario.Mode.NoCluster {
		return regress.Finding{Outcome: regress.NotReproduced, Reason: p.Why}
	}
	// Take the codes from the proof itself, so that whichever code a claim failed with matches.
	var signatures regress.Signatures
	for _, c := range p.Claims {
		if slices.Contains(m.Claims, c.Claim.ID) {
			signatures = append(signatures, regress.Signature{Claim: c.Claim.ID, Codes: []string{c.Result.Code}})
		}
	}
	return signatures.Judge(p)
}

// workaroundScore returns the summary line about workaround mutants, or "" if none was tried. A mutant without a
// result counts as missed.
func workaroundScore(tried []regress.SeededBug, rows []mutantRow) string {
	var missed []string
	var byScript, byTest int
	for _, bug := range tried {
		switch m, ok := workaroundMutant(bug.Name); {
		case !ok: // an ordinary seeded bug
		case !slices.ContainsFunc(rows, func(r mutantRow) bool { return r.Bug == bug.Name && r.Caught }):
			missed = append(missed, m.Workaround)
		case m.Scenario.Mode.NoCluster:
			byTest++
		default:
			byScript++
		}
	}
	total := byScript + byTest + len(missed)
	if total == 0 {
		return ""
	}
	return fmt.Sprintf("The gate notices the lack of %d of %d workarounds: %d by a script, %d by a Go test. Missed: %s\n",
		byScript+byTest, total, byScript, byTest, orNone(missed))
}
