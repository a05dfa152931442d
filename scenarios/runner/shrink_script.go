package runner

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file shrinks a failing script, to give its author the shortest reproduction. A script is a fixed list of
// client requests and faults. Shrinking removes entries, each of which is the group of steps that one item of the
// experiment file expands to.
//
// A want is an assertion about the reply to a step. A claim is one check of a run, and a heal is the step that ends a
// fault.
//
// The shorter script must still show the failure that its author cares about. If a want fails, that is the first
// failing want, even if other claims fail too: an old release often has unrelated bugs that need fewer steps. The want
// must also fail with the same symptom, for example with too low a value in the same field and not with an error.
//
// A want can also fail for a trivial reason. Without its publishes, a script that wants ten messages fails on any
// server. So a shorter script counts only if its wants still hold under a control: a change that makes the wants of the
// whole script hold, such as using the latest server or removing the faults.

// A control is a change to a plan that should make its bug disappear.
type control struct {
	name  string
	apply func(plan.Plan) plan.Plan
}

// controlsOf returns the controls that are worth trying for p.
func controlsOf(p plan.Plan) (all []control) {
	if p.Server != program.LatestServer {
		all = append(all, control{"on " + program.LatestServer, func(p plan.Plan) plan.Plan {
			p, _ = planfile.WithServer(p, program.LatestServer) // cannot fail: nats-server accepts any plan
			return p
		}})
	}
	if len(p.Script.Faults()) > 0 {
		all = append(all, control{"without faults", func(p plan.Plan) plan.Plan {
			return withSteps(p, slices.DeleteFunc(slices.Clone(p.Script.Steps), func(s script.Step) bool {
				return s.Do == script.Fault || s.Do == script.Heal
			}))
		}})
	}
	return all
}

// withSteps returns p with its script's steps replaced.
func withSteps(p plan.Plan, steps []script.Step) plan.Plan {
	p.Script = &script.Script{Steps: steps, NoLateRemoval: p.Script.NoLateRemoval}
	return p
}

// A scriptResult is the outcome of one run of a script.
type scriptResult struct {
	failedClaims []string
	failedWants  []plan.FailedWant
	wantsHold    bool // every want was checked, and held
}

// script writes and prints the smallest script that fails like the script of p.
func (s *shrinker) script(ctx context.Context, p plan.Plan, path string) error {
	s.unit = "step"
	r := &scriptReducer{whole: p, entries: p.Script.Entries(), tries: s.tries, out: s.out,
		run: func(what string, p plan.Plan) (scriptResult, error) { return s.runScript(ctx, what, p) }}
	if fails, err := r.chooseFailure(); !fails {
		return s.errNotFailing(len(r.entries), err)
	}
	left, err := r.reduce()
	if err != nil {
		return err
	}
	small, _ := r.planOf(left)
	run, err := s.save(small, path)
	if err != nil {
		return err
	}
	var lines []string
	for i, index := range left {
		entry := r.entries[index]
		// One line per entry: its position, and a summary of its steps.
		lines = append(lines,
			text.Printable(fmt.Sprintf("  %-9s %s", entry[0].Position(i+1), small.Script.Summarize(entry))))
	}
	s.claims = r.claims
	return s.report(len(r.entries), lines, run)
}

// runScript runs p once. The result is empty if the run neither passed nor failed.
func (s *shrinker) runScript(ctx context.Context, what string, p plan.Plan) (result scriptResult, _ error) {
	var out string
	proof, err := s.try(ctx, what, func(o *Options) ([]reports.Proof, error) {
		out = o.Out
		return RunPlan(ctx, o, io.Discard, p)
	})
	if err != nil || proof.Status != reports.StatusPass && proof.Status != reports.StatusFail {
		return result, err
	}
	result.failedClaims = failedClaims(proof)
	result.wantsHold = !slices.ContainsFunc(proof.Claims, func(c reports.ClaimResult) bool {
		return plan.IsWantClaim(c.Claim.ID) && c.Result.Verdict != check.Pass
	})
	if slices.ContainsFunc(result.failedClaims, plan.IsWantClaim) {
		h, err := bundle.ReadHistory(filepath.Join(out, proof.Evidence.Scenario))
		if err != nil {
			return result, fmt.Errorf("read the history to find the failed 'want': %w", err)
		}
		result.failedWants = plan.FailedWants(h)
		if len(result.failedWants) == 0 {
			return result, fmt.Errorf("a step's 'want' failed, but the history in %s does not say which", out)
		}
	}
	return result, nil
}

// noWant is the value of [scriptReducer.wantEntry] if no want fails.
const noWant = -1

// A scriptReducer searches for the entries that a failure needs. It identifies an entry by its index in entries.
type scriptReducer struct {
	whole   plan.Plan
	entries [][]script.Step
	tries   int
	out     io.Writer
	run     func(what string, p plan.Plan) (scriptResult, error)

	// The failure to keep, as chosen by chooseFailure.
	claims    []string
	wantEntry int    // the entry with the failing want, or noWant
	wantStep  int    // the index of the failing step within that entry
	symptom   string // how the want failed
}

// chooseFailure runs the whole script until it fails, at most tries times, and notes the failure to keep. As long as
// only other claims fail, it uses the remaining tries to see whether a want fails too.
func (r *scriptReducer) chooseFailure() (fails bool, _ error) {
	r.wantEntry = noWant
	for range r.tries {
		result, err := r.run(r.whole.StepsSummary(), r.whole)
		if err != nil {
			return false, err
		}
		if len(result.failedWants) > 0 {
			r.claims = slices.DeleteFunc(result.failedClaims, func(id string) bool { return !plan.IsWantClaim(id) })
			r.wantEntry, r.wantStep = r.locate(result.failedWants[0].Step)
			r.symptom = result.failedWants[0].Symptom
			return true, nil
		}
		if len(r.claims) == 0 {
			r.claims = result.failedClaims
		}
		if len(r.claims) > 0 && !slices.ContainsFunc(r.whole.Script.Steps, script.Step.HasWant) {
			break // the script has no want that a further try could fail
		}
	}
	return len(r.claims) > 0, nil
}

// locate converts the index of a step in the whole script to its entry and its index within that entry.
func (r *scriptReducer) locate(step int) (entry, offset int) {
	for step >= len(r.entries[entry]) {
		step -= len(r.entries[entry])
		entry++
	}
	return entry, step
}

// reduce returns the entries that the failure needs.
func (r *scriptReducer) reduce() ([]int, error) {
	var c *control
	keepUntil := 0 // entries before this index are never removed
	if r.wantEntry != noWant {
		var err error
		if c, err = r.findControl(); err != nil {
			return nil, err
		}
		// Without a control, a trivial failure cannot be detected, so keep everything that can affect the reply.
		if c == nil {
			keepUntil = r.entriesAffectingWant()
			_, _ = fmt.Fprintln(r.out, "the wants hold under no control, so only steps after the wanted answer are removed")
		}
	}
	var fixed, removable []int
	for i, entry := range r.entries {
		switch {
		case entry[0].Do == script.Heal: // see withHeals
		case i < keepUntil || i == r.wantEntry:
			fixed = append(fixed, i)
		default:
			removable = append(removable, i)
		}
	}
	// Reduce removes ever smaller chunks of the list for as long as the callback still reports the failure.
	left, err := planner.Reduce(removable, func(kept []int) (bool, error) {
		return r.stillFails(r.withHeals(slices.Concat(fixed, kept)), c)
	})
	return r.withHeals(slices.Concat(fixed, left)), err
}

// findControl returns a control under which the wants of the whole script hold, or nil.
func (r *scriptReducer) findControl() (*control, error) {
	for _, c := range controlsOf(r.whole) {
		if hold, err := r.wantsHoldUnder(c, r.whole); hold || err != nil {
			return &c, err
		}
	}
	return nil, nil
}

func (r *scriptReducer) wantsHoldUnder(c control, p plan.Plan) (bool, error) {
	result, err := r.run(p.StepsSummary()+", as a control "+c.name, c.apply(p))
	return result.wantsHold, err
}

// entriesAffectingWant returns how many entries at the start of the script can change the answer to the failing want.
// Later entries run while an async request waits, so any of them can.
func (r *scriptReducer) entriesAffectingWant() int {
	if r.entries[r.wantEntry][r.wantStep].Async {
		return len(r.entries)
	}
	return r.wantEntry + 1
}

// withHeals adds the heal of each kept fault, and sorts the entries. A heal is never removed alone, because its fault
// would then end at once, and the steps in between would no longer run during the fault.
func (r *scriptReducer) withHeals(kept []int) []int {
	labels := map[string]bool{}
	for _, i := range kept {
		for _, f := range (script.Script{Steps: r.entries[i]}).Faults() {
			labels[f.Label] = true
		}
	}
	for i, entry := range r.entries {
		if entry[0].Do == script.Heal && labels[entry[0].Fault.Label] {
			kept = append(kept, i)
		}
	}
	slices.Sort(kept)
	return kept
}

// planOf returns the plan that has only the kept entries, and the index of the failing want among its steps.
func (r *scriptReducer) planOf(kept []int) (p plan.Plan, want int) {
	var steps []script.Step
	for _, i := range kept {
		if i == r.wantEntry {
			want = len(steps) + r.wantStep
		}
		steps = append(steps, r.entries[i]...)
	}
	return withSteps(r.whole, steps), want
}

// stillFails reports whether the kept entries show the chosen failure in one of the tries. If c is not nil, their wants
// must also hold under c.
func (r *scriptReducer) stillFails(kept []int, c *control) (bool, error) {
	p, want := r.planOf(kept)
	// A kept step may depend on a removed one, such as the step that creates its stream.
	if p.Check() != nil || p.Script.LacksDependency(*r.whole.Script) {
		return false, nil //nolint:nilerr // a step needs one that was removed
	}
	if c != nil {
		if hold, err := r.wantsHoldUnder(*c, p); !hold {
			return false, err
		}
	}
	for range r.tries {
		result, err := r.run(p.StepsSummary(), p)
		if err != nil {
			return false, err
		}
		if r.isChosenFailure(result, want) {
			return true, nil
		}
	}
	return false, nil
}

// isChosenFailure reports whether result shows the failure to keep. want is the index of the failing want's step.
func (r *scriptReducer) isChosenFailure(result scriptResult, want int) bool {
	if r.wantEntry != noWant {
		i := slices.IndexFunc(result.failedWants, func(w plan.FailedWant) bool { return w.Step == want })
		if i < 0 {
			return false
		}
		symptom := result.failedWants[i].Symptom
		if symptom != r.symptom {
			_, _ = fmt.Fprintf(r.out, "       this is another failure: %s, instead of: %s\n",
				text.Printable(symptom), text.Printable(r.symptom))
		}
		return symptom == r.symptom
	}
	// The wants held in the whole script. If one fails now, a step that it needs was removed.
	return len(result.failedWants) == 0 &&
		slices.ContainsFunc(result.failedClaims, func(id string) bool { return slices.Contains(r.claims, id) })
}
