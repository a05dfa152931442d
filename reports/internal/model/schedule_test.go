package model

import "time"

// scheduleIn creates the stream T with one schedule.
func (s *script) scheduleIn(d time.Duration) { s.scheduleAt(s.clock(d)) }

func (s *script) scheduleAt(when string) {
	s.createWith("T", `"subjects":["T.>"],"allow_msg_schedules":true`)
	s.acked("T.at", 1, withHeaders("m", "Nats-Schedule: @at "+when, "Nats-Schedule-Target: T.fired"))
}

func (s *script) fired(seq int) {
	s.found("T", seq, "T.fired", "m", "Nats-Scheduler: T.at", "Nats-Schedule-Next: purge")
}

func scheduleExamples() []example {
	return []example{
		{"early", scheduleWrong, func(s *script, broken bool) {
			s.scheduleIn(ifElse(broken, time.Minute, 0))
			s.fired(2)
		}},
		{"after it was cancelled", scheduleWrong, func(s *script, broken bool) {
			s.scheduleIn(0)
			s.acked("T.cancel", 2, withHeaders("c", "Nats-Scheduler: T.at", "Nats-Schedule-Next: purge"))
			s.now += ifElse(broken, int64(time.Minute), 0)
			s.fired(3)
		}},
		{"again", scheduleTwice, func(s *script, broken bool) {
			s.scheduleIn(0)
			if s.fired(2); broken {
				s.fired(3)
			}
		}},
		{"again, with Go's zero time", scheduleTwice, func(s *script, broken bool) {
			s.scheduleAt("0001-01-01T00:00:00Z")
			if s.fired(2); broken {
				s.fired(3)
			}
		}},
		{"gone", scheduleLost, func(s *script, broken bool) {
			s.scheduleIn(0)
			s.beginAudit()
			if s.inventory("T", 2, ifElse(broken, 1, 2)); !broken {
				s.fired(2)
			}
		}},
		{"overdue", scheduleLost, func(s *script, broken bool) {
			s.scheduleIn(ifElse(broken, 0, time.Hour))
			s.beginAudit()
			s.now += int64(time.Minute)
			s.inventory("T", 1, 1)
		}},
	}
}
