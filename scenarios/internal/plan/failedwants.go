package plan

import (
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// FailedWants returns the indexes of the steps that did not get their wanted answer in a recorded run of the script,
// in ascending order.
func FailedWants(sc script.Script, h *history.History) (indexes []int) {
	type want struct{ measurement, gist string } // gist is empty for [script.Step.Expect]
	failed := map[want]bool{}
	for _, e := range h.Events {
		if e.Kind != check.KindMeasured {
			continue
		}
		gist, _ := e.Data[wanted].(string)
		if e.Data[check.FigureFailed] == 1.0 || gist != "" && e.Data[answered] != gist {
			failed[want{e.Name, gist}] = true
		}
	}
	for i, s := range sc.Steps {
		var w want
		switch {
		case s.Expect != nil:
			w = want{measurement: wantIn + s.Place(i+1)}
		case s.Want != "":
			w = want{answerTo(s), s.Want}
		case s.Do == script.Intact:
			w = want{answerTo(s), "no healing"}
		default:
			continue
		}
		if failed[w] {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
