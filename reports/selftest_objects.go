package reports

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// testObjects runs one self-test for each stream, bucket and consumer of a run that has passed. Each test removes one
// message or delivery from a copy of the history, and expects some claim to fail. This exposes objects that no claim
// covers, for which a pass would mean nothing.
func testObjects(p Proof, h *history.History) (ts []SelfTest) {
	defer func() {
		if x := recover(); x != nil {
			ts = []SelfTest{{Corruption: "lose-one", Code: CodeCrashed, Note: fmt.Sprintf("The self-test crashed: %v", x)}}
		}
	}()
	var ids []string
	var specs []check.Spec
	for _, c := range p.Evidence.Claims {
		if !c.Information && !c.NegativeControl() {
			ids, specs = append(ids, c.ID), append(specs, c.Spec)
		}
	}
	for _, o := range check.TestObjects(specs, h) {
		t := SelfTest{Corruption: "lose-one", Object: o.Object, Got: check.Pass, Note: o.Note}
		if o.Claim >= 0 {
			t.Claim, t.Got, t.Want, t.Code, t.Detected = ids[o.Claim], check.Fail, o.Code, o.Code, true
		} else {
			t.Skipped = o.Judged || slices.Contains(p.Evidence.Unjudged, o.Object)
		}
		ts = append(ts, t)
	}
	return ts
}

// whyUnjudged explains that no claim detected the losses planted by tests, which must not be empty.
func whyUnjudged(tests []SelfTest) string {
	var names []string
	for _, t := range tests {
		names = append(names, t.Object)
	}
	why := tests[0].Note
	if len(tests) > 1 {
		why = "no claim objected to a planted one"
	}
	return fmt.Sprintf("A loss in %s would not have shown: %s. To accept that, write 'checks: {unjudged: [%s]}'.",
		someOf(names), why, strings.Join(slices.Compact(names), ", "))
}
