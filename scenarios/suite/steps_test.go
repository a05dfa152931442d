package suite_test

import (
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "github.com/onsi/gomega"
	"github.com/onsi/gomega/types"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// HaveSteps matches a proof whose history has these steps, one right after the other. It runs nothing. A step
// may contain the wildcard *. Only what was done to the nodes counts, not client steps or waits for a condition.
func HaveSteps(steps ...string) types.GomegaMatcher {
	return objecting(func(p *reports.Proof) []string {
		h, err := bundle.ReadHistory(filepath.Join(harness.Config.OutDir, p.Evidence.Scenario))
		if err != nil {
			return []string{err.Error()}
		}
		if played := stepsOf(h); !hasInARow(played, steps) {
			return []string{"the run lacks: " + strings.Join(steps, "; "), "it has: " + strings.Join(played, "; ")}
		}
		return nil
	})
}

// aside has the verbs that do nothing to a node. [HaveSteps] sees all others, including new verbs.
var aside = []string{verb.WaitOps, verb.WaitHealthy, verb.WaitReady, verb.WaitEvidence, verb.Converge, verb.Settle,
	verb.Mark, verb.Inspect, verb.StartClients, verb.PauseClients, verb.ResumeClients, verb.ReadBack}

func stepsOf(h *history.History) (steps []string) {
	for _, e := range h.Events {
		step, ok := engine.RecordedStep(e)
		if !ok || slices.Contains(aside, step.Verb) {
			continue
		}
		switch _, isFault := faults.Lookup(step.Verb); {
		case isFault:
			_, victims, _ := strings.Cut(e.Name, " on ") // a scenario's own selector is only in the name
			steps = append(steps, strings.TrimSpace(step.Verb+" "+strings.TrimPrefix(victims, "nodes ")))
		case step.Verb == verb.Wait:
			steps = append(steps, "wait "+step.For.String())
		case step.Verb == verb.Heal:
			steps = append(steps, step.Verb)
		default:
			steps = append(steps, e.Name)
		}
	}
	return steps
}

func hasInARow(steps, patterns []string) bool {
	matches := func(step, pattern string) bool {
		ok, _ := path.Match(pattern, step) // a bad pattern matches nothing
		return ok
	}
	for i := range len(steps) - len(patterns) + 1 {
		if slices.EqualFunc(steps[i:i+len(patterns)], patterns, matches) {
			return true
		}
	}
	return false
}

func TestStepsMustFollowOneAnother(t *testing.T) {
	g, steps := NewWithT(t), []string{"kill n1", "wait 3s", "heal", "kill n2"}
	g.Expect(hasInARow(steps, steps)).To(BeTrue())
	g.Expect(hasInARow(steps, []string{"heal", "kill *"})).To(BeTrue())
	for _, wrong := range [][]string{{"kill n1", "heal"}, {"heal", "wait 3s"}, {"wait 30s"}, append(steps, "heal")} {
		g.Expect(hasInARow(steps, wrong)).To(BeFalse(), "%q", wrong)
	}
}

func TestPlaySeesEveryFault(t *testing.T) {
	for _, fault := range faults.Definitions() {
		h := history.History{Events: []history.Event{
			{Kind: "phase", Name: "inject it on nodes n1", Data: map[string]any{"step": `{"verb":"` + fault.Name + `"}`}},
			{Kind: "phase", Name: "pause the clients", Data: map[string]any{"step": `{"verb":"pause-clients"}`}},
		}}
		NewWithT(t).Expect(stepsOf(&h)).To(Equal([]string{fault.Name + " n1"}))
	}
}
