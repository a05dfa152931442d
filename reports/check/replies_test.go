package check_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// requested has a request in each of 40 seconds. All get an answer but those of the seconds lost.
func requested(events []history.Event, lost ...int64) history.History {
	h := history.History{Events: events}
	for s := int64(1); s <= 40; s++ {
		id := strconv.FormatInt(s, 10)
		op := history.Op{ID: s, Kind: history.Request, Target: "price", Value: id, Invoke: s * sec, Complete: s*sec + ms}
		if !slices.Contains(lost, s) {
			op.Outcome = history.OK
			h.Deliveries = append(h.Deliveries, history.Delivery{Kind: check.KindAnswer, Target: "price", Key: id, Value: id})
		}
		h.Ops = append(h.Ops, op)
	}
	return h
}

// outage is a fault from 10 s on that reaches the stage last at 15 s. The cluster converges at 20 s.
func outage(last history.Stage, data map[string]any) []history.Event {
	converged := history.ConvergedEvent("after", history.Convergence{OK: true})
	converged.At = 20 * sec
	return []history.Event{{At: 10 * sec, Kind: "fault", Name: "f", Stage: history.StageDecided},
		{At: 15 * sec, Kind: "fault", Name: "f", Stage: last, Data: data}, converged}
}

func (example) Replies() (check.Checker, history.History) {
	return check.Replies{Target: "price"}, requested(outage(history.StageHealed, nil), 12, 13)
}

func TestReplies(t *testing.T) {
	t.Parallel()
	c := check.Replies{Target: "price"}
	healed, instant := outage(history.StageHealed, nil), outage(history.StageInForce, map[string]any{"instant": true})
	late := requested(nil)
	late.Ops[3].Outcome = history.Unknown
	runTable(t, []tableCase{
		{"lost during a fault, and while clients reconnect", c, requested(healed, 10, 17, 25), pass},
		{"lost during a fault that stays", c, requested(outage(history.StageInForce, nil), 39), pass},
		{"lost before the cluster was seen to converge", c, requested(healed[:2], 39), pass},
		{"lost as a node stops", c, requested([]history.Event{{At: 9 * sec, Kind: "node", Name: "stopped"}}, 8), pass},
		{"answered after its timeout", c, late, pass},

		{"lost without a fault", c, requested(nil, 7), fail(check.CodeNoAnswer)},
		{"lost before a fault", c, requested(healed, 9), fail(check.CodeNoAnswer)},
		{"lost after a fault", c, requested(healed, 26), fail(check.CodeNoAnswer)},
		{"lost after an operator's action", c, requested(instant, 26), fail(check.CodeNoAnswer)},

		{"too few outside the faults", check.Replies{Target: "price", MinOps: 30}, requested(healed),
			open(check.CodeTooFewOps)},
	})
}
