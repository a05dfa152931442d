package model

import (
	"fmt"
	"time"
)

// The deliveries and gets of the examples have the timestamp storedAt.
var storedAt = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func startingAt(t time.Time) string {
	return fmt.Sprintf(`,"deliver_policy":"by_start_time","opt_start_time":%q`, t.Format(time.RFC3339))
}

// In each example a consumer delivers a message from before its start time, which is allowed only if the stream may
// have stored the message after the consumer's creation.
func startTimeExamples() []example {
	later := startingAt(storedAt.Add(time.Second))
	ofMirror := func(name string, tell func(broken bool) (idle time.Duration, pending int)) example {
		return example{name, notSelected, func(sc *script, broken bool) {
			s := story{sc}
			s.Start = storedAt
			idle, pending := tell(broken)
			s.createWith("O", `"subjects":["s.>"]`)
			s.send("a", `{"stream":"O","seq":1}`)
			s.createWith("S", `"mirror":{"name":"O"}`)
			s.wait(idle)
			s.api(apiConsumerCreate+".S.C", `{"config":`+consumerJSON(later)+`}`, fmt.Sprintf(`{"num_pending":%d}`, pending))
			s.pulls(1)
		}}
	}
	return []example{
		ofMirror("a mirror that is catching up", func(broken bool) (time.Duration, int) {
			return ifElse(broken, 6*time.Second, 4*time.Second), 1
		}),
		ofMirror("a mirror that has stalled", func(broken bool) (time.Duration, int) {
			return time.Minute, ifElse(broken, 1, 0)
		}),
		told("a start time in the future", notSelected, "", func(s story, broken bool) {
			if broken {
				s.fill("a")
			}
			s.makes("C", later)
			if !broken {
				s.fill("a")
			}
			s.pulls(1)
		}),
		told("a start time after an update and a restart", notSelected, "", func(s story, broken bool) {
			start := ifElse(broken, later, startingAt(storedAt))
			s.fill("a")
			s.makes("C", start)
			s.updates(start+`,"description":"new"`, `{}`)
			s.suffers("kill", "n1")
			s.pulls(1)
		}),
	}
}
