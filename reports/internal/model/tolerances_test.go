package model

import (
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// A tolerancePair is two histories that differ in one time, on either side of a tolerance.
type tolerancePair struct {
	tolerance       string // its name in package semantics
	excused, blamed time.Duration
	rule            *Rule  // that the blamed history breaks
	stream          string // the options of S
	tell            func(s story, d time.Duration)
}

func TestTolerances(t *testing.T) {
	t.Parallel()
	for _, p := range tolerancePairs() {
		t.Run(p.tolerance, func(t *testing.T) {
			t.Parallel()
			if got := p.violations(p.excused); len(got) > 0 {
				t.Errorf("%v has the violations %+v", p.excused, got)
			}
			if got := p.violations(p.blamed); len(got) != 1 || got[0].Rule != p.rule {
				t.Errorf("%v has the violations %+v, want %s", p.blamed, got, p.rule.Code)
			}
		})
	}
}

func (p tolerancePair) violations(d time.Duration) []Violation {
	s := story{&script{}}
	s.configure(apiCreate, p.stream)
	p.tell(s, d)
	return Check(&s.History, Options{}).Violations
}

func tolerancePairs() []tolerancePair {
	const ms = time.Millisecond
	consumerHas := func(s story, state string) {
		s.api(apiConsumerInfo+".S.C", "", `{"config":`+consumerJSON("")+`,`+state+`}`)
	}
	return []tolerancePair{{
		tolerance: "AbruptNodeEvent", excused: 900 * ms, blamed: 1100 * ms,
		rule: streamLost, stream: threeReplicas,
		tell: func(s story, beforeKill time.Duration) {
			s.wait(time.Minute)
			s.vanishes()
			s.wait(beforeKill)
			s.event("node", semantics.NodeKilled)
			s.send("a", "") // only a kill between two operations counts
		},
	}, {
		tolerance: "Election", excused: 14_900 * ms, blamed: 15_100 * ms,
		rule: streamLost, stream: threeReplicas,
		tell: func(s story, afterStepDown time.Duration) {
			s.wait(time.Minute)
			s.api("STREAM.LEADER.STEPDOWN.S", "", `{"success":true}`)
			s.wait(afterStepDown)
			s.vanishes()
		},
	}, {
		tolerance: "AuditRemovalGrace", excused: 2400 * ms, blamed: 2600 * ms,
		rule: notRemoved, stream: `"retention":"workqueue",`,
		tell: func(s story, afterIdle time.Duration) {
			s.makes("C", "")
			s.fill("a")
			s.answers(s.pulls(1), "")
			s.audits()
			consumerHas(s, `"delivered":{"consumer_seq":1,"stream_seq":1},"ack_floor":{"stream_seq":1}`)
			s.wait(afterIdle)
			s.finds(1, "a")
		},
	}, {
		tolerance: "ExpiryGrace", excused: 4900 * ms, blamed: 5100 * ms,
		rule: notRemoved, stream: `"max_age":1000000000,`,
		tell: func(s story, afterExpiry time.Duration) {
			s.fill("a")
			s.wait(time.Second + afterExpiry)
			s.finds(1, "a")
		},
	}, {
		tolerance: "ExpiredTakesRoom", excused: 1900 * ms, blamed: 2100 * ms,
		rule: ackedMissing, stream: `"allow_msg_ttl":true,"max_msgs_per_subject":2,`,
		tell: func(s story, afterExpiry time.Duration) {
			s.fill("a")
			s.send("b", acked(2), headerTTL, "1s")
			s.wait(time.Second + afterExpiry)
			s.send("c", acked(3))
			s.finds(1, "")
		},
	}, {
		tolerance: "MaxPropagationDelay", excused: 900 * ms, blamed: 1100 * ms,
		rule: streamLost, stream: threeReplicas,
		tell: func(s story, afterCreation time.Duration) {
			s.wait(afterCreation)
			s.vanishes()
		},
	}, {
		tolerance: "AuditStall", excused: 9900 * ms, blamed: 10_100 * ms,
		rule: consumerStalled,
		tell: func(s story, silence time.Duration) {
			s.makes("C", "")
			s.fill("a")
			s.audits()
			consumerHas(s, `"num_pending":1`)
			s.wait(silence)
			consumerHas(s, `"num_pending":1`)
		},
	}, {
		tolerance: "ReconnectLag", excused: 900 * ms, blamed: 1100 * ms,
		rule: coreTwice,
		tell: func(s story, untilReconnect time.Duration) {
			sub := s.core(history.Subscribe, "core.>", "", 0)
			s.core(history.Sent, "core.a", "m", 0)
			s.core(history.Received, "core.a", "m", sub)
			s.core(history.Received, "core.a", "m", sub)
			s.wait(untilReconnect)
			s.Conns = []history.Conn{{Client: "c", At: s.now, State: "reconnected"}}
		},
	}, {
		tolerance: "AuditScheduleGrace", excused: 9900 * ms, blamed: 10_100 * ms,
		rule: scheduleLost,
		tell: func(s story, intoAudit time.Duration) {
			s.scheduleIn(0)
			s.audits()
			s.wait(intoAudit)
			s.inventory("T", 1, 1)
		},
	}}
}
