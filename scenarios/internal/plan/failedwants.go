package plan

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// A want is the answer that a script's step must get. While a script runs, each comparison with a want is recorded in
// the history as a measurement: an event whose data has named values, called figures. This file reads them back. A
// symptom classifies how a want failed, such as "seq is too low", so that two failures can be compared.

// figureSymptom is the key of the [script.Expectation.Symptom] in the measurement of a failed want.
const figureSymptom = "symptom"

// figureStep is the key of the step's number, counting from 1, in the measurement of every want. The measurement's name
// does not identify the step, because several steps may want the same answer from the same subject.
const figureStep = check.FigureStep

// A FailedWant is a step that did not get its wanted answer.
type FailedWant struct {
	Step    int    // the index in the script
	Symptom string // see [script.Expectation.Symptom]
}

// FailedWants returns the wants that failed in a recorded run of a script, in the order of its steps.
func FailedWants(h *history.History) (failed []FailedWant) {
	for _, e := range h.Events {
		n, isWant := e.Data[figureStep].(float64)
		if e.Kind != check.KindMeasured || !isWant {
			continue
		}
		gist, _ := e.Data[figureWant].(string)
		got, _ := e.Data[figureGot].(string)
		switch {
		case e.Data[check.FigureFailed] == 1.0: // a [script.Step.Expect]; true is recorded as 1
			symptom, _ := e.Data[figureSymptom].(string)
			failed = append(failed, FailedWant{Step: int(n) - 1, Symptom: symptom})
		case got != gist: // a [script.Step.Want], which is a one-line summary of the answer
			failed = append(failed, FailedWant{Step: int(n) - 1, Symptom: script.SymptomOfGist(got)})
		}
	}
	// An async step may be measured after later steps.
	slices.SortFunc(failed, func(a, b FailedWant) int { return cmp.Compare(a.Step, b.Step) })
	return failed
}
