package script

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

// This file classifies how a script's step fails its want, the answer that the step must get. Shrinking removes steps
// from a failing script for as long as this classification, the symptom, stays the same. That keeps it from replacing
// one failure by another.
//
// For example, a publish after a restart wants {seq: 2} and gets seq 1, because a message was lost. Without the wait
// before it, the publish gets "no responders". The want still fails, but no longer shows the loss.
//
// A symptom leaves out the wrong values themselves, because they change with the number of steps: losing one message
// is the same failure as losing five.

var digits = regexp.MustCompile(`\d+`)

// Symptom classifies how r fails the expectation: by its error, by the fields that are wrong, or by arriving too late.
func (e Expectation) Symptom(r Reply) string {
	if r.Error != "" {
		// One code can have several descriptions, and a description can contain a sequence or a node's name.
		return fmt.Sprintf("error %d (%s)", r.Code, digits.ReplaceAllString(r.Error, "N"))
	}
	if e.Error != "" { // an error was wanted
		return "no error"
	}
	var wrong []string
	for _, f := range e.Fields {
		if values, err := f.valuesIn(r); err == nil && !f.holds(values) {
			wrong = append(wrong, f.Path+" "+f.deviation(values))
		}
	}
	// The reply is known to have failed, so if every field is right, only its timing can be wrong.
	return cmp.Or(strings.Join(wrong, ", "), "too late")
}

// deviation describes the direction in which values fail the field's test. The direction distinguishes a lost message
// from a duplicate.
func (f Field) deviation(values Values) string {
	want := f.Want.orAbsent() // never empty: an empty list becomes one absent value
	switch {
	case values.orAbsent()[0].Type == TypeAbsent:
		return "is absent"
	case f.Test == AtLeast:
		return "is too low"
	case f.Test == AtMost:
		return "is too high"
	case f.Test == Not:
		return "has an excluded value"
	case len(values) < len(f.Want):
		return "has too few items"
	case len(values) > len(f.Want):
		return "has too many items"
	case len(want) > 1 || want[0].Rat() == nil || values[0].Rat() == nil: // a list, or not a number
		return "differs"
	case values[0].Rat().Cmp(want[0].Rat()) < 0:
		return "is too low"
	}
	return "is too high"
}

// SymptomOfGist is the equivalent of [Expectation.Symptom] for a step whose [Step.Want] failed. got is the [Gist], a
// one-line summary, of the actual answer. A missing answer, a JetStream error and a status message are symptoms of
// their own. All other answers count as one symptom, because they contain values.
func SymptomOfGist(got string) string {
	if got == NoAnswer || strings.HasPrefix(got, refusal) || strings.HasPrefix(got, onlyStatus) {
		return got
	}
	return "another answer"
}
