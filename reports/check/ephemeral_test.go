package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestEphemeralConsumers(t *testing.T) {
	t.Parallel()
	const onlyNew, from3 = `"deliver_policy":"new",`, `"deliver_policy":"by_start_sequence","opt_start_seq":3,`
	c, missing := check.ConsumerDelivery{Target: "S", Consumer: "c"}, fail(check.CodeNotDelivered)
	got := func(config string, ns ...int) *story {
		return newStory("").consumer(`"inactive_threshold":2000000000,`+config, ns...).holds(upTo(10)...)
	}
	gone := func(from, to int64, s *story) history.History {
		for _, kind := range []string{history.ConsumerMissed, history.ConsumerRenewed} {
			s.h.Events = append(s.h.Events, history.Event{Kind: kind, Name: "S/c", At: to * sec,
				Data: map[string]any{"heard": float64(from * sec)}})
		}
		return s.end()
	}
	runTable(t, []tableCase{
		{"new skips what came meanwhile", c, gone(3, 6, got(onlyNew, upTo(10, 4, 5)...)), pass},
		{"but nothing later", c, gone(3, 6, got(onlyNew, upTo(10, 8)...)), missing},
		{"all skips nothing", c, gone(3, 6, got("", upTo(10, 4)...)), missing},
		{"outside the filter", c, gone(3, 6, got(onlyOdd, upTo(10)...)), fail(check.CodeOutsideFilter)},
		{"before the start", c, got(from3, upTo(10, 1, 2)...).deliver(1, 20*sec, 1).end(), fail(check.CodeOutsideFilter)},
		{"gone under its reader", c, gone(50, 51, got("", upTo(10)...)), fail(check.CodeConsumerGone)},
		{"a fault put the deletion off", c, gone(50, 51, got("", upTo(10)...).fault("partition", 12*sec)), pass},
		{"not for so long", c, gone(90, 91, got("", upTo(10)...).fault("partition", 12*sec)), fail(check.CodeConsumerGone)},
	})
}
