package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// syncsAfterTen allows 13.
func syncsAfterTen(passes ...float64) (c check.Cost, h history.History) {
	c = check.Cost{Work: "publish", Limits: []check.CostLimit{{Figure: "syncs", Ratio: 1.2, Margin: 1}}}
	h.Events = []history.Event{c.Event("allocations", 1, 99), check.Cost{Work: "get"}.Event("syncs", 1, 99)}
	h.Ops = []history.Op{{ID: 1, Kind: history.Publish, Invoke: 2, Complete: 3, Outcome: history.OK}}
	for _, now := range passes {
		h.Events = append(h.Events, c.Event("syncs", 10, now))
	}
	return c, h
}

func (example) Cost() (check.Checker, history.History) { return syncsAfterTen(9, 10, 11) }

func TestCost(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		passes []float64
		want   check.Verdict
	}{
		"a decrease":      {[]float64{0}, check.Pass},
		"at the limit":    {[]float64{13}, check.Pass},
		"above the limit": {[]float64{13.01}, check.Fail},
		"one high pass":   {[]float64{10, 99, 10}, check.Pass},
		"one low pass":    {[]float64{14, 0, 14}, check.Fail},
		"no pass":         {nil, check.Inconclusive},
	} {
		claim, h := syncsAfterTen(c.passes...)
		if r := check.Judge(claim, &h); r.Verdict != c.want {
			t.Errorf("%s: %s: %s", name, r.Verdict, r.Reason)
		}
	}
}
