package plan

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// A want is the answer that a script's step must get. While a script runs, each comparison with a want is recorded in
// the history as a measurement: an event whose data has named values, called figures. This file reads them back. A
// symptom classifies how a want failed, such as "seq is too low", so that two failures can be compared.

// figureSymptom is the key of the [script.Expectation.Symptom] in the measurement of a failed want.
const figureSymptom = "symptom"

// A FailedWant is a step that did not get its wanted answer.
type FailedWant struct {
	Step    int    // the index in the script
	Symptom string // see [script.Expectation.Symptom]
}

// FailedWants returns the wants that failed in a recorded run of the script, in the order of its steps.
func FailedWants(sc script.Script, h *history.History) (failed []FailedWant) {
	type want struct{ measurement, gist string } // gist is empty for [script.Step.Expect]
	symptoms := map[want]string{}
	for _, e := range h.Events {
		if e.Kind != check.KindMeasured {
			continue
		}
		gist, _ := e.Data[figureWant].(string)
		got, _ := e.Data[figureGot].(string)
		switch {
		case e.Data[check.FigureFailed] == 1.0:
			symptoms[want{e.Name, gist}], _ = e.Data[figureSymptom].(string)
		case gist != "" && got != gist:
			symptoms[want{e.Name, gist}] = script.SymptomOfGist(got)
		}
	}
	for i, s := range sc.Steps {
		var w want
		switch {
		case s.Expect != nil:
			w = want{measurement: expectPrefix + s.Place(i+1)}
		case s.Want != "":
			w = want{wantMeasurement(s), s.Want}
		case s.Do == script.Intact:
			w = want{wantMeasurement(s), "no healing"}
		default:
			continue
		}
		if symptom, ok := symptoms[w]; ok {
			failed = append(failed, FailedWant{Step: i, Symptom: symptom})
		}
	}
	return failed
}
