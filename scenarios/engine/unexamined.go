package engine

import (
	"slices"
	"strings"
)

// NotExamined names, in a sentence, something that the verdict of this run does not cover. Reports
// show it beside the verdict. Steps and [Scenario.Claims] may call it; repeats are dropped.
func (r *Run) NotExamined(sentence string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Contains(r.unexamined, sentence) {
		r.unexamined = append(r.unexamined, sentence)
	}
}

// Unexamined returns the sentences that [Run.NotExamined] has been given.
func (r *Run) Unexamined() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.unexamined)
}

// TestEachObject makes the run inconclusive if a loss in one of its streams, buckets or consumers would
// not have shown, except for the named ones. Call it where the claims are made.
func (r *Run) TestEachObject(except ...string) {
	r.eachObject, r.unjudged = true, except
	if len(except) > 0 {
		r.NotExamined("Whether a loss in " + strings.Join(except, " or ") + " would have been detected: " +
			"the scenario turns this check off.")
	}
}
