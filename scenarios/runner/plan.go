package runner

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
)

// checkRandomFaults refuses flags without effect. It needs the seed.
func (s *session) checkRandomFaults() error {
	r := s.opts.Random
	if err := r.Check(); err != nil {
		return fmt.Errorf("random faults: %w", err)
	}
	var given []string
	for flag, set := range map[string]bool{
		"--for": r.For > 0, "--allow-quorum-loss": r.AllowQuorumLoss, "--only-faults": len(r.OnlyFaults) > 0,
	} {
		if set {
			given = append(given, flag)
		}
	}
	slices.Sort(given)
	if len(given) == 0 {
		return nil
	}
	if !slices.Contains(s.planned, scenarios.RandomFaults) {
		return fmt.Errorf("no selected scenario uses %s: add %s", strings.Join(given, ", "), scenarios.RandomFaults)
	}
	whole := scenarios.PlanRandomFaults(s.kind, s.opts.Seed,
		engine.RandomFaults{For: r.For, AllowQuorumLoss: r.AllowQuorumLoss}).Numbers()
	for _, n := range r.OnlyFaults {
		if !slices.Contains(whole, n) {
			return fmt.Errorf("--only-faults %d: the plan of seed %d has the faults 1 to %d; --dry-run shows them", n,
				s.opts.Seed, len(whole))
		}
	}
	return nil
}

// planned is the plan of a scenario, as --dry-run --json prints it.
type planned struct {
	Scenario string    `json:"scenario"`
	Doc      string    `json:"doc"`
	SUT      string    `json:"sut"`
	Seed     uint64    `json:"seed"`
	Steps    []string  `json:"steps"`
	Plan     plan.Plan `json:"plan"`
	// Waits has those that the names of the steps do not tell, by the step's number from 1.
	Waits map[int][]string `json:"waits,omitempty"`
}

// waitKeys ends the dry run of an experiment.
const waitKeys = "in an entry of 'faults', 'for' sets how long the fault is active (default 5s, also after a " +
	"restart), and " +
	"'then' the wait after it (default: converge); both take 0s. checks.recovery limits each wait to converge."

// printPlans prints the steps of each scenario.
func (s *session) printPlans() error {
	o, w := s.opts, s.out
	if !o.JSON {
		printWrapped(w, "", fmt.Sprintf("seed %d on %s; targets that depend on who leads are picked when the step is reached",
			o.Seed, o.SUT))
	}
	for _, note := range s.experiment.Notes {
		if !o.JSON {
			printWrapped(w, "note: ", text.OneLine(note))
		}
	}
	var errs []error
	for _, sc := range s.list {
		own := s.kind
		if sc.Mode.NegativeControl {
			own = cluster.NATSServer
		}
		p := planned{Scenario: sc.Name, Doc: sc.Doc, SUT: o.SUT, Seed: o.Seed, Waits: map[int][]string{}}
		for _, st := range sc.Steps(engine.NewPlan(sc, own, o.Seed, o.Full, o.Random)) {
			if at := st.Spec.At; at != nil {
				st.Name += " at " + at.String()
			}
			p.Steps = append(p.Steps, st.Name)
			if waits := sc.Waits(st); len(waits) > 0 {
				p.Waits[len(p.Steps)] = waits
			}
		}
		p.Plan = s.publicPlan(sc, engine.NewPlan(sc, own, o.Seed, o.Full, o.Random))
		errs = append(errs, p.print(w, o.JSON))
		if script := p.Plan.Script; script != nil && !o.JSON {
			_, _ = fmt.Fprintln(w, text.Printable("the script:\n"+strings.Join(script.Lines(), "\n")))
		}
	}
	if own := s.experiment.plan; own != nil && len(own.Steps) > 0 && !o.JSON {
		printWrapped(w, "waits: ", waitKeys)
	}
	return errors.Join(errs...)
}

// publicPlan is one run of a scenario as data, without secrets.
func (s *session) publicPlan(sc engine.Scenario, run *engine.Plan) plan.Plan {
	var p plan.Plan
	if own := cmp.Or(s.experiment.plan, s.userRegressions[sc.Name].plan); own != nil {
		p = own.ForRun(run)
	} else {
		p = plan.FromScenario(sc, run)
	}
	p.Seed = &s.opts.Seed
	return p.Redacted()
}

func (p planned) print(w io.Writer, asJSON bool) error {
	if asJSON {
		return json.NewEncoder(w).Encode(p)
	}
	_, err := io.WriteString(w, wrapText(w, "", "\n"+p.Scenario+": "+text.OneLine(p.Doc)))
	for i, st := range p.Steps {
		printWrapped(w, fmt.Sprintf("  %3d ", i+1), text.OneLine(st))
		for _, wait := range p.Waits[i+1] {
			printWrapped(w, "        ", text.OneLine(wait))
		}
	}
	return err
}
