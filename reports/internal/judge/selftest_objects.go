package judge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file guards against a run that passes only because nothing checked one of its streams, buckets or consumers.
// A run's verdict comes from claims, statements that checkers test against the recorded history. A self-test plants
// a loss in a copy of that history, and so shows whether the claims can fail at all.

// testObjects runs one self-test for each stream, bucket and consumer of a run that has passed. Each test removes one
// message or delivery from a copy of the history, and expects some claim to fail. This exposes objects that no claim
// covers, for which a pass would mean nothing.
func testObjects(p reports.Proof, h *history.History) (tests []reports.SelfTest) {
	defer func() {
		if panicked := recover(); panicked != nil {
			tests = []reports.SelfTest{{Corruption: "lose-one", Code: reports.CodeCrashed,
				Note: fmt.Sprintf("The self-test crashed: %v", panicked)}}
		}
	}()
	var ids []string
	var specs []check.Spec
	for _, c := range p.Evidence.Claims {
		// Use only the claims that had to pass: an informational claim decides nothing, and a negative control is
		// meant to fail.
		if !c.Information && !c.NegativeControl() {
			ids = append(ids, c.ID)
			specs = append(specs, c.Spec)
		}
	}
	for _, o := range check.TestObjects(specs, h) {
		t := reports.SelfTest{Corruption: "lose-one", Object: o.Object, Got: check.Pass, Note: o.Note}
		if o.Claim >= 0 { // the index in specs of the claim that detected the loss
			t.Claim = ids[o.Claim]
			t.Got = check.Fail
			t.Want = o.Code
			t.Code = o.Code
			t.Detected = true
		} else {
			// An undetected loss is excused if a claim covers the object but the object had no required message to
			// lose (Judged), or if the user has exempted the object (Unjudged).
			t.Skipped = o.Judged || slices.Contains(p.Evidence.Unjudged, o.Object)
		}
		tests = append(tests, t)
	}
	return tests
}

// undetectedLossReason explains that no claim detected the losses planted by tests, which must not be empty.
func undetectedLossReason(tests []reports.SelfTest) string {
	var names []string
	for _, t := range tests {
		names = append(names, t.Object)
	}
	why := tests[0].Note
	if len(tests) > 1 {
		why = "no claim failed when a loss was planted"
	}
	return fmt.Sprintf("A loss in %s would not have been detected: %s. To accept that, write 'checks: {unjudged: [%s]}'.",
		text.SomeOf(names), why, strings.Join(slices.Compact(names), ", "))
}
