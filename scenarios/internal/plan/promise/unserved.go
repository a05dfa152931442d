package promise

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// A claim is a statement about a run that a checker tests against the recorded history. This file keeps claims from
// blaming the cluster for calls that the server was configured to refuse.

// AdjustForRefusals adjusts the claims of a run in which the server refused an API call that the test
// clients need. Other runs keep their claims.
//
// If the server refuses a consumer's pulls, for example, a claim that messages are delivered would
// fail and blame the wrong thing. AdjustForRefusals reports such claims as not checked, and adds a
// "calls-accepted" claim that cannot pass. Failures that a refusal does not explain, such as a lost
// message, are kept.
func AdjustForRefusals(r *engine.Run, claims []reports.Claim) []reports.Claim {
	var kept, unserved []reports.Claim
	r.Rec.Last(func(h *history.History) { // h is the history so far
		refusals := history.Refusals(h)
		if len(refusals) > 0 {
			kept = append(kept, engine.Claim("calls-accepted", "The server accepts the calls that the test clients need.",
				check.Preconditions{MinOps: -1, Accepted: true})) // -1 requires no operations
		}
		for _, c := range claims {
			if mayDependOnRefused(c.Spec, refusals) && failsForLackOfService(c.Spec, h) {
				unserved = append(unserved, c)
			} else {
				kept = append(kept, c)
			}
		}
	})
	for _, c := range unserved {
		r.NotExamined(fmt.Sprintf("The claim %s: it needs a call that the server refused.", c.ID))
	}
	return kept
}

// independentCheckers check what servers and applications do without the test clients, so a refused
// call cannot explain their failures.
var independentCheckers = []string{check.CatchUp{}.Name(), check.StreamCopy{}.Name(), check.Converged{}.Name(),
	check.Application{}.Name()}

// mayDependOnRefused reports whether a claim may depend on one of the refused calls.
func mayDependOnRefused(spec check.Spec, refusals []history.Refusal) bool {
	if slices.Contains(independentCheckers, spec.Checker) {
		return false
	}
	var about struct {
		Target  string
		Targets []string
	}
	_ = json.Unmarshal(spec.Params, &about) // a checker without these fields covers all targets
	if about.Target != "" {
		about.Targets = append(about.Targets, about.Target)
	}
	return slices.ContainsFunc(refusals, func(r history.Refusal) bool {
		return r.Target == "" || len(about.Targets) == 0 || slices.Contains(about.Targets, r.Target)
	})
}

// failsForLackOfService reports whether a claim fails because of an outage or because messages were
// not delivered.
func failsForLackOfService(spec check.Spec, h *history.History) bool {
	result, err := spec.Run(h)
	if err != nil || result.Verdict != check.Fail {
		return false
	}
	switch result.Code {
	case check.CodeSkipped, check.CodeNotDelivered, check.CodeNotRedelivered, check.CodeGapTooLong:
		return true
	}
	return spec.Harm(result) == check.HarmOutage
}
