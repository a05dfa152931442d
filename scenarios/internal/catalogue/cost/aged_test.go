package cost

import (
	"errors"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestBudgetHoldsAtEachSize(t *testing.T) {
	b := budget{id: "a", figure: filesMB, baseline: liveMB, ratio: 2, margin: 4}
	s := survey{tries: 2, combine: mean, budgets: []budget{b}}
	for name, c := range map[string]struct {
		tries []float64 // of both sizes; a further one fails
		want  check.Verdict
	}{
		"at the budget":       {[]float64{6, 24}, check.Pass},
		"a disturbance":       {[]float64{8, 4, 30, 10}, check.Pass},
		"one lucky try":       {[]float64{6, 100, 20}, check.Fail},
		"a fixed cost":        {[]float64{7, 7, 24}, check.Fail},
		"a cost that grows":   {[]float64{3, 30, 30}, check.Fail},
		"nothing was counted": {[]float64{6, 0}, check.Inconclusive},
		"a size is missing":   {[]float64{6}, check.Inconclusive},
	} {
		r, n := planned(t), 0
		for _, size := range storeSizes {
			_ = s.record(r, size, func() (figures, error) { // the verdict shows it
				if n++; n > len(c.tries) {
					return nil, errors.New("no answer")
				}
				return figures{filesMB: c.tries[n-1], liveMB: float64(size)}, nil
			})
		}
		r.Rec.Last(func(h *history.History) {
			if got := check.Judge(b.checker(), h).Verdict; got != c.want {
				t.Errorf("%s: %s, want %s", name, got, c.want)
			}
		})
	}
}
