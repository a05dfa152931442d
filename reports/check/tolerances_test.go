package check_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// A tolerancePair is two histories that differ in one time, on either side of a tolerance. Package model has
// the pairs for the wire.
type tolerancePair struct {
	tolerance       string // its name in package semantics
	excused, blamed int64
	checker         check.Checker
	code            string // with which the blamed history fails
	doubt           string // with which the excused history is inconclusive; "" if it passes
	record          func(d int64) history.History
}

func TestTolerances(t *testing.T) {
	t.Parallel()
	var cases []tableCase
	for _, p := range slices.Concat(recoveryPairs(), removalPairs(), expiryPairs(), spreadPairs(), deliveryPairs(),
		duplicatePairs(), copyPairs(), clockPairs(), exitPairs(), applicationPairs(), silencePairs()) {
		name, excused := p.tolerance+"/"+p.checker.Name(), pass
		if p.doubt != "" {
			excused = open(p.doubt)
		}
		cases = append(cases,
			tableCase{name + "/excused", p.checker, p.record(p.excused), excused},
			tableCase{name + "/blamed", p.checker, p.record(p.blamed), fail(p.code)})
	}
	runTable(t, cases)
}

// requestLostAt has one request without an answer.
func requestLostAt(t int64, faults []history.Event) history.History {
	h := requested(faults, 40)
	lost := &h.Ops[len(h.Ops)-1]
	lost.Invoke, lost.Complete = t, t+ms
	return h
}

func recoveryPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "Aftermath", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.Retention{Target: "S"}, code: check.CodeExpiredEarly,
		record: func(afterConvergence int64) history.History {
			return newStory(`"max_age":50000000000,`).fault("pause", 20*sec).lookup(21*sec+afterConvergence, 0).holds().end()
		},
	}, {
		tolerance: "Reconnection", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.Replies{Target: "price"}, code: check.CodeNoAnswer,
		record: func(afterConvergence int64) history.History {
			return requestLostAt(20*sec+afterConvergence, outage(history.StageHealed, nil))
		},
	}, {
		tolerance: "AssumedConvergence", excused: 59_900 * ms, blamed: 60_100 * ms,
		checker: check.Replies{Target: "price"}, code: check.CodeNoAnswer,
		record: func(afterHealing int64) history.History {
			const reconnection = 5 * sec
			return requestLostAt(15*sec+afterHealing+reconnection, injected("kill[n1]", 10, 15, "n1"))
		},
	}, {
		tolerance: "ActionRecovery", excused: 29_900 * ms, blamed: 30_100 * ms,
		checker: check.Faults{}, code: check.CodeNotInForce, doubt: check.CodeNotDone,
		record: func(afterHealing int64) history.History {
			kill := fault("kill[n1]", 96*sec-afterHealing) // it lasts 4 s
			return events(append(kill, acted("a purge[S]", 90, 100, history.StageNotSeen)...)...)
		},
	}, {
		tolerance: "ProbePatience", excused: 9900 * ms, blamed: 10_100 * ms,
		checker: check.Subjects{Target: "S"}, code: check.CodeDeafSubject,
		record: func(silence int64) history.History {
			return newStory("").probe(20*sec, "timeout").probe(20*sec+silence, "timeout").probe(storyEnd, "").end()
		},
	}, {
		tolerance: "LastSuccess", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.ClientGaps{Window: fromTo}, code: check.CodeStranded,
		record: func(beforeEnd int64) history.History {
			return windowed(during(pub("a", 1), 11*sec, 20*sec-beforeEnd))
		},
	}, {
		tolerance: "ReadyGrace", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.HealthTruth{}, code: check.CodeReadyNoLogin,
		record: func(intoLockout int64) history.History {
			ready := history.Health{Node: "n1", Probe: "ready", At: sec + intoLockout, Code: 200}
			return history.History{Ops: ops(pub("a", 1)), Health: append(logins("n1", 1000, 20_000, 401), ready)}
		},
	}}
}

func silencePairs() []tolerancePair {
	unanswered := func(at, waited int64) history.Op {
		return timedOutAfter(waited, wireRequest(at/ms, "$JS.API.STREAM.INFO.S", ""))
	}
	return []tolerancePair{{
		tolerance: "ClientPatience", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.Answered{}, code: check.CodeNoAnswer,
		record: func(waited int64) history.History { return formedCluster(nil, unanswered(sec, waited)) },
	}, {
		tolerance: "RetryPause", excused: 3100 * ms, blamed: 2900 * ms,
		checker: check.Answered{}, code: check.CodeNoAnswer,
		record: func(pause int64) history.History {
			return formedCluster(nil, unanswered(sec, 2*sec), unanswered(3*sec+pause, 2*sec))
		},
	}, {
		tolerance: "SilenceBeforeFault", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.Answered{EachRequest: true}, code: check.CodeNoAnswer,
		record: func(beforeFault int64) history.History {
			return formedCluster(injected("kill[n1]", 10, 15, "n1"), unanswered(10*sec-beforeFault, 5*sec))
		},
	}, {
		// The pings were already unanswered before the client closed its connection.
		tolerance: "PingTimeout", excused: 2900 * ms, blamed: 3100 * ms,
		checker: check.Answered{}, code: check.CodeNoAnswer,
		record: func(disconnected int64) history.History {
			h := formedCluster(nil, wireRequest(40_000, "s", "", history.Message{}))
			h.Conns = []history.Conn{{Client: "w", At: 5 * sec, State: "disconnected", Err: "nats: stale connection"},
				{Client: "w", At: 5*sec + disconnected, State: "reconnected"}}
			return h
		},
	}}
}

// jobTakenAt is a delivery of the job a of T, which the worker acknowledges at once.
func jobTakenAt(t int64) history.Delivery {
	return history.Delivery{Client: "w0", Kind: "pull", Target: "T", Value: "a", Seq: 1, Count: 1,
		Asked: t - ms, At: t, Acked: t + ms, Ack: history.OK}
}

// jobKeptFor has a job that a worker takes at 4 s, and that T still holds some time later.
func jobKeptFor(d int64, faults ...history.Event) history.History {
	h := heldIn("T", 1, "a")
	h.Ops = []history.Op{publishOf(1, "a", sec, 2*sec, history.OK, 1, false)}
	h.Deliveries = []history.Delivery{jobTakenAt(4 * sec)}
	h.Events, h.Drains[0].At = faults, 4*sec+d
	return h
}

func removalPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "JobRemoval", excused: 14_900 * ms, blamed: 15_100 * ms,
		checker: check.WorkQueue{Target: "T"}, code: check.CodeNotRemoved,
		record: func(afterAck int64) history.History {
			return jobKeptFor(afterAck)
		},
	}, {
		tolerance: "JobRemovalNearFault", excused: 164_900 * ms, blamed: 165_100 * ms,
		checker: check.WorkQueue{Target: "T"}, code: check.CodeNotRemoved,
		record: func(afterAck int64) history.History {
			return jobKeptFor(afterAck, fault("kill[n1]", 3*sec)...)
		},
	}, {
		tolerance: "AckBeforeFault", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.WorkQueue{Target: "T"}, code: check.CodeNotRemoved,
		record: func(untilFault int64) history.History {
			return jobKeptFor(60*sec, fault("kill[n1]", 4*sec+untilFault)...)
		},
	}, {
		tolerance: "RemovalGrace", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.Retention{Target: "S"}, code: check.CodeNotRemoved,
		record: func(afterAck int64) history.History {
			const readBack = storyEnd + sec
			return newStory(isQueue).consumer("", upTo(9)...).deliver(10, readBack-afterAck, 1).holds(10).end()
		},
	}}
}

// keyReadAtAge has a read of the key "ttl" that finds a value, or "". The checker also wants a deleted key.
func keyReadAtAge(age int64, found string) history.History {
	op := func(kind history.Kind, key, value string, t int64) history.Op {
		return history.Op{Kind: kind, Target: "T", Key: key, Value: value, Invoke: t, Outcome: history.OK}
	}
	h := heldIn("T", 3)
	h.Ops = ops(op(history.Create, "deleted", "v", sec), op(history.Delete, "deleted", "", 2*sec),
		op(history.Create, "ttl", "v", 3*sec), op(history.Get, "ttl", found, 3*sec+age))
	return h
}

func expiryPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "ExpiryGrace", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.Retention{Target: "S"}, code: check.CodeExpiredLate,
		record: func(late int64) history.History {
			return newStory(maxAge5s).lookup(15*sec+late, 10).holds().end()
		},
	}, {
		tolerance: "KeyExpiry", excused: 9900 * ms, blamed: 10_100 * ms,
		checker: check.KeyRemoval{Target: "T", Expiring: "ttl", TTLSeconds: 5}, code: check.CodeLate,
		record: func(late int64) history.History {
			return keyReadAtAge(5*sec+late, "v")
		},
	}}
}

func spreadPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "ChangeSpreads", excused: 450 * ms, blamed: 550 * ms,
		checker: check.ConsumerDelivery{Target: "S", Consumer: "c"}, code: check.CodeOutsideFilter,
		record: func(afterEdit int64) history.History {
			const onlyEven, seen = `"filter_subject":"s.even",`, 20_200 * ms
			return newStory("").consumer("", upTo(10)...).change(20, edited("c", consumerConfig(onlyEven))).
				publish(11, 11, seen+afterEdit).deliver(11, 30*sec, 1).holds(upTo(11)...).end(configured(onlyEven))
		},
	}, {
		tolerance: "PauseSpreads", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.DeliveryTimes{Target: "T"}, code: check.CodePaused,
		record: func(intoPause int64) history.History {
			pause := history.Op{Kind: history.Pause, Target: "T", Value: "1m", Invoke: sec, Outcome: history.OK}
			return history.History{Ops: ops(pause), Deliveries: []history.Delivery{jobTakenAt(sec + intoPause)}}
		},
	}, {
		tolerance: "CoreSettles", excused: 900 * ms, blamed: 1100 * ms,
		checker: check.CoreDelivered{Window: fromTo, Target: "chat"}, code: check.CodeSkipped,
		doubt: check.CodeTooFewArrived,
		record: func(connectedFor int64) history.History {
			return chatWorld(func(h *history.History) {
				h.Conns[0].At = h.Ops[0].Invoke - connectedFor
				h.Deliveries = h.Deliveries[:1]
			})
		},
	}}
}

func deliveryPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "JobRedelivery", excused: 9900 * ms, blamed: 10_100 * ms,
		checker: check.WorkQueue{Target: "T", MinHandled: -1}, code: check.CodeNotRedelivered,
		record: func(afterDelivery int64) history.History {
			h := jobKeptFor(afterDelivery)
			h.Deliveries[0].Ack, h.Deliveries[0].Acked = history.Failed, 0
			return h
		},
	}, {
		tolerance: "ConsumerStall", excused: 19_900 * ms, blamed: 20_100 * ms,
		checker: check.ConsumerDelivery{Target: "S", Consumer: "c"}, code: check.CodeNotDelivered,
		doubt: check.CodeNotPromised,
		record: func(silence int64) history.History {
			return newStory("").consumer("").deliver(1, storyEnd-silence, 1).holds(upTo(10)...).
				end(func(m *history.Metadata) { m.Consumers[0].Pending = 9 })
		},
	}, {
		tolerance: "LateRedelivery", excused: 9900 * ms, blamed: 10_100 * ms,
		checker: check.ConsumerDelivery{Target: "S", Consumer: "c"}, code: check.CodeLate,
		record: func(overtakenFor int64) history.History {
			return newStory("").consumer(`"ack_wait":1000000000,`, upTo(9)...).refuse(0, "").
				deliver(10, 2*sec+overtakenFor, 1).deliver(1, 41*sec, 2).holds(upTo(10)...).end()
		},
	}, {
		tolerance: "InTransit", excused: 2900 * ms, blamed: 3100 * ms,
		checker: check.ConsumerDelivery{Target: "S", Consumer: "c"}, code: check.CodeRedelivered,
		record: func(afterAck int64) history.History {
			return newStory("").consumer("", upTo(10)...).deliver(10, 10*sec+afterAck, 2).pushed().holds(upTo(10)...).end()
		},
	}, {
		tolerance: "PinInTransit", excused: 900 * ms, blamed: 1100 * ms,
		checker: check.PriorityGroup{Target: "T", Pinned: true}, code: check.CodeNotItsTurn,
		record: func(afterNextPin int64) history.History {
			to := func(client string, t int64) history.Delivery {
				return history.Delivery{Client: client, Kind: "pull", Target: "T", Pin: "pin of " + client, At: t}
			}
			return history.History{Deliveries: []history.Delivery{to("a", sec), to("b", 2*sec), to("a", 2*sec+afterNextPin)}}
		},
	}}
}

func duplicatePairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "LateArrival", excused: 29_900 * ms, blamed: 30_100 * ms,
		checker: check.StreamAccounting{Target: "S", AsConfigured: true}, code: check.CodeDuplicated,
		record: func(window int64) history.History {
			return newStory(fmt.Sprintf(`"duplicate_window":%d,`, window)).publish(11, 0, 11*sec).publish(11, 11, 12*sec).
				holdsFrom1("S", "", append(upTo(11), 11)...).end()
		},
	}, {
		tolerance: "MissedJobs", excused: 14_900 * ms, blamed: 15_100 * ms,
		checker: check.WorkQueue{Target: "T"}, code: check.CodeAcceptedAgain,
		record: func(afterStart int64) history.History {
			h := heldIn("T", 3, "earlier")
			h.Events = []history.Event{{At: 10 * sec, Kind: "node", Name: "started", Nodes: []string{"n2"}}}
			h.Ops = ops(publishOf(1, "earlier", sec, 2*sec, history.OK, 1, false),
				publishOf(2, "a", 10*sec+afterStart, 30*sec, history.OK, 2, false),
				publishOf(3, "a", 40*sec, 41*sec, history.OK, 3, false))
			h.Deliveries = []history.Delivery{jobTakenAt(31 * sec)}
			h.Deliveries[0].Seq = 2
			return h
		},
	}}
}

func copyPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "CopyLag", excused: 4900 * ms, blamed: 5100 * ms,
		checker: check.CatchUp{Target: "C"}, code: check.CodeBehind,
		record: func(inOrigin int64) history.History {
			const purged = 50_100 * ms
			return newStory("").publish(11, 11, purged-inOrigin).change(50, purgedTo(11)).holds().
				copyOf("").holdsFrom1("C", "", upTo(10)...).end()
		},
	}, {
		tolerance: "ReplicaReportAge", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.ReplicaAgreement{Configured: true, AllowDeleted: true, Running: true}, code: check.CodeReplicasDiffer,
		record: func(overdue int64) history.History {
			const gone = 105 * sec // the end of the TTL of m5, and of ExpiryGrace
			s := newStory(allowTTL).holds(upTo(10)...)
			s.h.Ops[4].TTL, s.streams[0].Use.Group = 95*sec, "A/S"
			for _, node := range []string{"n1", "n2", "n3"} {
				for _, source := range []string{history.SourceJsz, history.SourceBlocks} {
					s.h.Replicas = append(s.h.Replicas, history.Replica{Node: node, Target: "A/S",
						Source: source, Replicas: 3, At: gone + overdue, First: 1, Last: 10, Msgs: 10, Digest: "all"})
				}
			}
			filesOfN3 := &s.h.Replicas[5]
			filesOfN3.Msgs, filesOfN3.Digest = 9, "without m5"
			return s.end()
		},
	}, {
		tolerance: "ReplicaUnreported", excused: 9900 * ms, blamed: 10_100 * ms,
		checker: check.ReplicaAgreement{Targets: []string{"A/S"}}, code: check.CodeReplicaMissing,
		record: func(later int64) history.History {
			other := copyOf("n3", "A/T", history.SourceJsz, 1)
			other.At += later
			return replicas(three(history.SourceBlocks), append(three(history.SourceJsz), other))
		},
	}}
}

func clockPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "ScheduleGrace", excused: 29_900 * ms, blamed: 30_100 * ms,
		checker: check.Schedules{Target: "T"}, code: check.CodeNeverFired,
		record: func(late int64) history.History {
			return scheduled(5*sec+late, []history.Item{{Key: "timer.b", Value: "b"}, fired("a", 5*sec)}, nil)
		},
	}, {
		tolerance: "ClockSlack", excused: 90 * ms, blamed: 110 * ms,
		checker: check.Schedules{Target: "T"}, code: check.CodeFiredEarly,
		record: func(early int64) history.History {
			return scheduled(9*sec, []history.Item{fired("a", 5*sec-early), fired("b", 5*sec)}, nil)
		},
	}, {
		tolerance: "ClockSlack", excused: 90 * ms, blamed: 110 * ms,
		checker: check.KeyRemoval{Target: "T", Expiring: "ttl", TTLSeconds: 5}, code: check.CodeExpiredEarly,
		record: func(early int64) history.History {
			return keyReadAtAge(5*sec-early, "")
		},
	}, {
		tolerance: "ClockSlack", excused: 90 * ms, blamed: 110 * ms,
		checker: check.Retention{Target: "S"}, code: check.CodeExpiredEarly,
		record: func(early int64) history.History {
			return newStory(maxAge5s).lookup(15*sec-early, 0).holds().end()
		},
	}, {
		tolerance: "StartTimeSlack", excused: 900 * ms, blamed: 1100 * ms,
		checker: check.ConsumerDelivery{Target: "S", Consumer: "c"}, code: check.CodeNotDelivered,
		record: func(afterStartTime int64) history.History {
			const fromNoon = `"deliver_policy":"by_start_time","opt_start_time":"2026-01-01T12:00:00Z",`
			h := newStory("").consumer(fromNoon, upTo(10, 1)...).holds(upTo(10)...).end()
			skipped := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC).Add(time.Duration(afterStartTime))
			h.Start = skipped.Add(-time.Second) // m1 is of the first second
			return h
		},
	}}
}

func exitPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "StopLimit", excused: 29_900 * ms, blamed: 30_100 * ms,
		checker: check.Exits{}, code: check.CodeHung,
		record: func(stopping int64) history.History {
			return watchedRun(exitOfN1(history.Exit{Code: 137, Killed: true, Stops: 1, StopAt: 100*sec - stopping}))
		},
	}, {
		tolerance: "ExitGrace", excused: 29_900 * ms, blamed: 30_100 * ms,
		checker: check.Exits{}, code: check.CodeExited,
		record: func(afterHealing int64) history.History {
			exit := history.Exit{Node: "n1", At: 20*sec + afterHealing, Code: 1, Said: "no space left on device"}
			return watchedRun(append(injected("a disk-full[n1]", 10, 20, "n1"), exit.Event()))
		},
	}, {
		tolerance: "ExitNotice", excused: 1900 * ms, blamed: 2100 * ms,
		checker: check.Exits{}, code: check.CodeExited,
		record: func(afterStep int64) history.History {
			exit := history.Exit{Node: "n1", At: 20*sec + afterStep}
			return watchedRun(append(injected("a lame-duck[n1]", 10, 20, "n1"), exit.Event()))
		},
	}}
}

// slowHandler has a shop that holds an order beyond its ack_wait, and publishes the invoice meanwhile.
func slowHandler(from, publishTakes int64) history.History {
	return shopHistory(func(s *shopRun) {
		began := time.Duration(from).Seconds()
		order := s.at(began).order(1)
		first := s.deliver(order, 1)
		invoice := s.publish("invoices", 1, "1")
		invoice.Done = invoice.At + publishTakes
		s.at(began+2.5).deliver(order, 2)
		s.at(began+3).say(history.SaidAck, first)
	})
}

func applicationPairs() []tolerancePair {
	return []tolerancePair{{
		tolerance: "AppAftermath", excused: 14_900 * ms, blamed: 15_100 * ms,
		checker: appClaim(check.AppAckWait), code: "ack-wait-exceeded",
		record: func(afterHealing int64) history.History {
			return slowHandler(15*sec+afterHealing, ms)
		},
	}, {
		tolerance: "AppKeptWaiting", excused: 1100 * ms, blamed: 900 * ms,
		checker: appClaim(check.AppAckWait), code: "ack-wait-exceeded",
		record: func(publishTakes int64) history.History {
			return slowHandler(50*sec, publishTakes)
		},
	}, {
		tolerance: "AppLastMessages", excused: 900 * ms, blamed: 1100 * ms,
		checker: appClaim(check.AppReads), code: "stays-silent",
		record: func(beforeEnd int64) history.History {
			return shopHistory(func(s *shopRun) {
				view := history.Traffic{Kind: history.AppPublish, Subject: "views"}
				s.at(5).add(history.Traffic{Kind: history.AppDeliver, Subject: "views", Filter: "views"})
				s.at(12).add(view) // the fault excuses this one
				s.at(60 - time.Duration(beforeEnd).Seconds()).add(view)
			})
		},
	}}
}
