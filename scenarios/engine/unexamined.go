package engine

import "slices"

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
