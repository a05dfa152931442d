package trackrecord

import (
	"cmp"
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

// Workarounds returns more bugs for [Mutants]: each is the daemon without one workaround against a loss or an
// outage. Their signatures have no codes, because any failure of those claims counts.
func Workarounds() (all []regress.SeededBug) {
	for _, m := range regressions.Mutants() {
		bug := regress.SeededBug{Name: bugName(m.Workaround), Mistake: "the workaround " + m.Workaround + " is off",
			Scenario: m.Scenario.Name}
		for _, claim := range m.Claims {
			bug.Signatures = append(bug.Signatures, regress.Signature{Claim: claim, Codes: []string{}})
		}
		all = append(all, bug)
	}
	return all
}

func bugName(workaround string) string { return "without-" + workaround }

func switchedOff(bug string) (regressions.Mutant, bool) {
	for _, m := range regressions.Mutants() {
		if bugName(m.Workaround) == bug {
			return m, true
		}
	}
	return regressions.Mutant{}, false
}

// possible leaves out the workarounds whose switch can show nothing in this run.
func (m *mutantRun) possible(ctx context.Context, all []regress.SeededBug) ([]regress.SeededBug, error) {
	isWorkaround := func(b regress.SeededBug) bool { _, is := switchedOff(b.Name); return is }
	if !slices.ContainsFunc(all, isWorkaround) {
		return all, nil
	}
	if backend.Named(m.flags.Backend).Simulated {
		m.note("not tried: the workarounds, which need --backend docker or process")
		return slices.DeleteFunc(slices.Clone(all), isWorkaround), nil
	}
	fixed, err := fixedUpstream(ctx, m.opts.Source)
	return slices.DeleteFunc(slices.Clone(all), func(b regress.SeededBug) bool {
		if fixed[b.Name] {
			m.note("not tried: %s, because the embedded nats-server has the fix", b.Name)
		}
		return fixed[b.Name]
	}), err
}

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
	if err := cmp.Or(err, json.Unmarshal(out, &list)); err != nil {
		return nil, fmt.Errorf("list the daemon's workarounds: %w", err)
	}
	bugs = map[string]bool{}
	for _, w := range list.Workarounds {
		bugs[bugName(w.Name)] = w.FixedIn != "" && semver.Compare(daemon.Embeds, "v"+w.FixedIn) >= 0
	}
	return bugs, nil
}

// runWithout writes the bundle of a scenario with its workaround off. Its error includes the wanted failure.
func runWithout(ctx context.Context, o runner.Options, m regressions.Mutant) error {
	o.Seeded = true
	m.Scenario.Doc = reports.WithoutWorkaround + m.Workaround + ", " + m.Scenario.Doc
	m.Scenario.Command = func(set engine.Settings) string {
		return fmt.Sprintf("make mutants MUTANT=%s SEED=%d", bugName(m.Workaround), set.Seed)
	}
	return runner.RunExperiment(ctx, &o, io.Discard, runner.Experiment{Scenario: m.Scenario, Server: o.SUT})
}

// judgeWithout accepts any failure of the mutant's claims. A cluster that never served shows nothing: the daemon may
// have refused the switch.
func judgeWithout(m regressions.Mutant, p reports.Proof) regress.Finding {
	if p.Ops == 0 && !m.Scenario.NoCluster {
		return regress.Finding{Outcome: regress.NotReproduced, Reason: p.Why}
	}
	var signatures regress.Signatures
	for _, c := range p.Claims {
		if slices.Contains(m.Claims, c.Claim.ID) {
			signatures = append(signatures, regress.Signature{Claim: c.Claim.ID, Codes: []string{c.Result.Code}})
		}
	}
	return signatures.Judge(p)
}

// workaroundScore is a line of the summary, or "". A run without a result counts as missed.
func workaroundScore(tried []regress.SeededBug, rows []mutantRow) string {
	var missed []string
	var byScript, byTest int
	for _, bug := range tried {
		switch m, is := switchedOff(bug.Name); {
		case !is:
		case !slices.ContainsFunc(rows, func(r mutantRow) bool { return r.Bug == bug.Name && r.Caught }):
			missed = append(missed, m.Workaround)
		case m.Scenario.NoCluster:
			byTest++
		default:
			byScript++
		}
	}
	all := byScript + byTest + len(missed)
	if all == 0 {
		return ""
	}
	return fmt.Sprintf("The gate notices the lack of %d of %d workarounds: %d by a script, %d by a Go test. Missed: %s\n",
		byScript+byTest, all, byScript, byTest, orNone(missed))
}
