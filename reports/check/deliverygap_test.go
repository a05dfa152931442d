package check_test

import (
	"math"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func (s *story) event(at int64, e history.Event) *story {
	e.At = at
	s.h.Events = append(s.h.Events, e)
	return s
}

// traffic is of the application's consumer c.
func (s *story) traffic(at int64, x history.Traffic) *story {
	x.At, x.Instance, x.Stream, x.Consumer = at, "shop", "S", "c"
	s.h.Traffic = append(s.h.Traffic, &x)
	return s
}

func TestAMessageWaitsWheneverItIsDue(t *testing.T) {
	t.Parallel()
	const waits1s, backoff = `"ack_wait":1000000000,`, `"backoff":[1000000000,40000000000],`
	answered := func(config, said string) *story { return newStory("").consumer(config, upTo(10)...).refuse(0, said) }
	ignored := func(config string) *story { return answered(config, "") }
	byApp := func(said string) *story {
		s := newStory("").consumer(waits1s, upTo(10, 1)...)
		s.traffic(sec, history.Traffic{Kind: history.AppDeliver, Seq: 1, Count: 1})
		s.traffic(20*sec, history.Traffic{Kind: history.AppAck, Seq: 1, Text: said})
		s.traffic(30*sec, history.Traffic{Kind: history.AppDeliver, Seq: 1, Count: 2})
		return s.traffic(30*sec, history.Traffic{Kind: history.AppAck, Seq: 1, Text: history.SaidAck})
	}
	resumed := history.Event{Kind: history.ClientsResumed, Data: map[string]any{"paused": float64(2 * sec)}}
	raised := edited("c", consumerConfig(`"ack_wait":40000000000,`))
	for name, c := range map[string]struct {
		s    *story
		want float64
	}{
		"on time":                 {ignored(backoff).deliver(1, 2*sec, 2).refuse(10, "").deliver(1, 42*sec, 3), 0},
		"behind new messages":     {ignored(backoff).deliver(1, 41*sec, 2), 39},
		"behind a later repeat":   {ignored(waits1s).refuse(9, "").deliver(10, 11*sec, 2).deliver(1, 41*sec, 2), 39},
		"a slow reader's turn":    {ignored(waits1s).refuse(1, "").deliver(1, 6*sec, 2).deliver(2, 10*sec, 2), 4},
		"after a nak":             {answered("", "nak").deliver(1, 21*sec, 2), 20},
		"one was lost on its way": {ignored(backoff).deliver(1, 42*sec, 3), 0},
		"never again":             {ignored(waits1s), 97},
		"max_deliver is reached":  {ignored(waits1s + `"max_deliver":1,`), 0},
		"a later ack of all":      {ignored(waits1s + `"ack_policy":"all",`), 0},
		"a fault":                 {ignored(waits1s).fault("kill", 2*sec).deliver(1, 9*sec, 2), 0},
		"long after a fault":      {ignored(waits1s).fault("kill", 2*sec).deliver(1, 29*sec, 2), 20},
		"a raised ack_wait":       {ignored(waits1s).change(1, raised).deliver(1, 41*sec, 2), 0},
		"the clients pause":       {ignored(waits1s).event(41*sec, resumed).deliver(1, 41*sec, 2), 0},
		"in the read-back":        {ignored("").event(20*sec, history.Event{Kind: "mark"}).deliver(1, 60*sec, 2), 0},
		"in progress":             {byApp(history.SaidProgress), 9},
		"a nak with some delay":   {byApp(history.SaidNak), 0},
	} {
		h := c.s.holds(upTo(10)...).end()
		r := check.Judge(check.DeliveryGap{Consumers: map[string][]string{"S": {"c"}}, MaxSeconds: 5}, &h)
		if got, _ := r.Figure("gap_s"); math.Round(got) != c.want || (r.Verdict == check.Pass) != (c.want <= 5) {
			t.Errorf("%s: %v with %g s, want %g s", name, r.Verdict, got, c.want)
		}
	}
}

func TestLateRedeliveryFailsOnlyIfAReaderWasReady(t *testing.T) {
	t.Parallel()
	ignored := func() *story { return newStory("").consumer(`"ack_wait":1000000000,`, upTo(9)...).refuse(0, "") }
	for name, c := range map[string]struct {
		s    *story
		code string
	}{
		"a new message overtakes it": {ignored().deliver(10, 30*sec, 1).deliver(1, 41*sec, 2), check.CodeLate},
		"the reader was busy":        {ignored().deliver(1, 41*sec, 2).deliver(10, 42*sec, 1), ""},
		"a fault restarts the timer": {ignored().fault("kill", 9*sec).deliver(10, 20*sec, 1).deliver(1, 41*sec, 2), ""},
	} {
		h := c.s.holds(upTo(10)...).end()
		if r := check.Judge(check.ConsumerDelivery{Target: "S", Consumer: "c"}, &h); r.Code != c.code {
			t.Errorf("%s: got %+v, want the code %q", name, r, c.code)
		}
	}
}
