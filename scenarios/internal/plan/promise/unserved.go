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

// UnlessRefused returns the claims as they are, unless the server refused a call that test clients need. It then
// adds one that cannot pass, and leaves out those that fail for lack of that call. Any other failure stands.
func UnlessRefused(r *engine.Run, claims []reports.Claim) []reports.Claim {
	var kept, unserved []reports.Claim
	r.Rec.Last(func(h *history.History) {
		refusals := history.Refusals(h)
		if len(refusals) > 0 {
			kept = append(kept, engine.Claim("calls-accepted", "The server accepts the calls that the test clients need.",
				check.Preconditions{MinOps: -1, Accepted: true}))
		}
		for _, c := range claims {
			if isAboutRefused(c.Spec, refusals) && lacksService(c.Spec, h) {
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

// withoutTestClients are the checkers of what servers and applications do by themselves.
var withoutTestClients = []string{check.CatchUp{}.Name(), check.StreamCopy{}.Name(), check.Converged{}.Name(),
	check.Application{}.Name()}

// isAboutRefused reports whether a claim may depend on one of the calls.
func isAboutRefused(spec check.Spec, refusals []history.Refusal) bool {
	if slices.Contains(withoutTestClients, spec.Checker) {
		return false
	}
	var about struct {
		Target  string
		Targets []string
	}
	_ = json.Unmarshal(spec.Params, &about) // a checker without these is about all
	if about.Target != "" {
		about.Targets = append(about.Targets, about.Target)
	}
	return slices.ContainsFunc(refusals, func(r history.Refusal) bool {
		return r.Target == "" || len(about.Targets) == 0 || slices.Contains(about.Targets, r.Target)
	})
}

// lacksService reports whether a claim fails because clients did not get something.
func lacksService(spec check.Spec, h *history.History) bool {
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
