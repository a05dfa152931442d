package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Nothing is acknowledged or delivered from 10 s to 98 s.
func TestPauseOfTheClientsIsNoGap(t *testing.T) {
	t.Parallel()
	pause := func(from, to int64) history.History {
		s := newStory("").consumer("", upTo(9)...).publish(11, 11, 98*sec).deliver(10, 98*sec, 1).deliver(11, 99*sec, 1)
		s.h.Ops = append(s.h.Ops, history.Op{Kind: history.Publish, Target: "S", Invoke: 11 * sec, Complete: 12 * sec,
			Outcome: history.Failed, ID: 99, Client: s.h.Ops[0].Client})
		s.h.Events = append(s.h.Events, history.Event{Kind: history.ClientsResumed, At: to * sec,
			Data: map[string]any{"paused": float64(from * sec)}})
		return s.holds(upTo(11)...).end()
	}
	for _, c := range []check.Checker{check.Availability{MaxGapSeconds: 25},
		check.ClientGaps{MaxGapSeconds: 25, EndSeconds: 100},
		check.DeliveryGap{Consumers: map[string][]string{"S": {"c"}}, MaxSeconds: 25}} {
		runTable(t, []tableCase{
			{c.Name() + " with a pause", c, pause(12, 97), pass},
			{c.Name() + " with an outage before it", c, pause(40, 97), fail(check.CodeGapTooLong)},
			{c.Name() + " with an outage after it", c, pause(12, 70), fail(check.CodeGapTooLong)},
		})
	}
}
