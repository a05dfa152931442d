package check_test

import (
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

const explicitAcks = `{"durable_name":"billing","ack_policy":"explicit"}`

// readBack adds the final state of ORDERS. The stream has each order that was not removed.
func (s *shopRun) readBack(config string, removed uint64, consumers ...history.ConsumerState) {
	const target = "ORDERS (application)"
	var items []history.Item
	for _, x := range s.Traffic {
		if x.Stream == "ORDERS" && (x.IsAcknowledged() || x.Kind == history.AppStored) && x.Seq > removed {
			items = append(items, history.Item{Target: target, Seq: x.Seq, Key: x.Subject,
				Value: history.AppValue(x.Stream, x.Seq, x.Digest)})
		}
	}
	last := s.seqs["orders"]
	described := history.MetadataEvent("the application has ended", history.Metadata{Target: target,
		Status: history.StreamFound, Config: `{"name":"ORDERS","subjects":["orders"]` + config + `}`,
		First: removed + 1, Last: last, Consumers: consumers, Use: &history.Use{Name: "ORDERS", App: true, Shared: true}})
	described.At = 61 * sec
	s.Events = append(s.Events, described)
	s.Items = items
	s.Drains = []history.Drain{{Target: target, At: 62 * sec, Complete: true, Items: len(items), First: removed + 1,
		Last: last}}
}

// caughtUp is the shop's durable consumer with nothing left to deliver.
func (s *shopRun) caughtUp(config string) history.ConsumerState {
	return history.ConsumerState{Name: "billing", Config: config, AckFloor: s.seqs["orders"]}
}

// recreate deletes the shop's consumer, and creates it for new messages.
func (s *shopRun) recreate() {
	at := int64(s.now * 1e9)
	s.add(history.Traffic{Kind: history.AppChange, Stream: "ORDERS",
		Change: &history.Change{Kind: history.ChangeDeleted, Stream: "ORDERS", Consumer: "billing", From: at, To: at}})
	s.add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "billing",
		State: &history.State{Subjects: []string{">"}, Durable: true, AckWait: 2e9}})
}

// readWith replaces the durable consumer of all earlier records.
func (s *shopRun) readWith(name string, state history.State) {
	for _, x := range s.Traffic {
		if x.Consumer != "billing" {
			continue
		}
		x.Consumer = name
		if x.State != nil {
			x.State = &state
		}
	}
}

// missesOrder stores an order at 12 s that is never delivered. The shop restarts at 15 s.
func (s *shopRun) missesOrder() *history.Traffic {
	order := s.at(12).order(1)
	s.at(15).restart()
	return order
}

func TestSkippedMessages(t *testing.T) {
	const skipped, unsure = "message-skipped", "?maybe-skipped"
	ephemeral := history.State{Subjects: []string{">"}, AckWait: 30e9}
	recreates := func(s *shopRun) { s.missesOrder(); s.recreate(); s.at(50).sell(2) }
	keeps := func(s *shopRun) { s.missesOrder(); s.sell(2); s.at(50).sell(3) }
	// startsAnew reads with another ephemeral consumer after the restart.
	startsAnew := func(s *shopRun) {
		s.readWith("old", ephemeral)
		s.missesOrder()
		s.recreate()
		s.at(50).sell(2)
		s.readWith("new", ephemeral)
	}
	judgeShops(t, check.AppFollows, []appCase{
		{"a recreated consumer", skipped, func(s *shopRun) { recreates(s); s.readBack("", 0, s.caughtUp(explicitAcks)) }},
		{"no later message", skipped, func(s *shopRun) {
			s.missesOrder()
			s.recreate()
			s.readBack("", 0, history.ConsumerState{Name: "billing", Config: explicitAcks})
		}},
		{"an ephemeral consumer", skipped, func(s *shopRun) { startsAnew(s); s.readBack("", 0) }},
		{"the old consumer lingers", skipped, func(s *shopRun) {
			startsAnew(s)
			s.readBack("", 0, history.ConsumerState{Name: "old", Config: "{}", AckFloor: 5, Pending: 2})
		}},
		{"an interest stream", skipped, func(s *shopRun) {
			recreates(s)
			s.readBack(`,"retention":"interest"`, 7, s.caughtUp(explicitAcks))
		}},
		{"it expired after the skip", skipped, func(s *shopRun) {
			recreates(s)
			s.readBack(`,"max_age":30000000000`, 6, s.caughtUp(explicitAcks))
		}},
		{"a test client stored it", skipped, func(s *shopRun) {
			order := s.missesOrder()
			order.Kind, order.Instance, order.At = history.AppStored, "", 61*sec
			s.recreate()
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
		{"it was fetched before the restart", skipped, func(s *shopRun) {
			s.deliver(s.at(9).order(1), 1)
			s.at(15).restart()
			s.recreate()
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
		{"a later ack covers it", skipped, func(s *shopRun) {
			keeps(s)
			s.readBack("", 0, s.caughtUp(`{"ack_policy":"all"}`))
		}},
		{"only an auditor got it", skipped, func(s *shopRun) {
			d := s.deliver(s.missesOrder(), 1)
			d.Instance, d.Consumer = "auditor", "audit"
			s.say(history.SaidAck, d).Instance = "auditor"
			s.recreate()
			s.at(50).sell(2)
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
		{"a core subscription", skipped, func(s *shopRun) {
			s.readWith("", ephemeral)
			for _, x := range s.Traffic {
				if x.Kind == history.AppDeliver {
					x.Stream, x.Seq, x.Filter = "", 0, "orders"
				}
			}
			s.missesOrder()
			s.readBack("", 0)
		}},

		{"no read-back", unsure, recreates},
		{"it expired first", unsure, func(s *shopRun) {
			recreates(s)
			s.readBack(`,"max_age":1000000000`, 7, s.caughtUp(explicitAcks))
		}},
		{"the stream lost it", unsure, func(s *shopRun) { recreates(s); s.readBack("", 6, s.caughtUp(explicitAcks)) }},
		{"the server skipped it", unsure, func(s *shopRun) { keeps(s); s.readBack("", 0, s.caughtUp(explicitAcks)) }},

		{"a backlog", "", func(s *shopRun) {
			s.missesOrder()
			s.readBack("", 0, history.ConsumerState{Name: "billing", Config: explicitAcks, AckFloor: 5, Pending: 1})
		}},
		{"its redelivery is pending", "", func(s *shopRun) {
			keeps(s)
			s.readBack("", 0, history.ConsumerState{Name: "billing", Config: explicitAcks, AckFloor: 5, AckPending: 1})
		}},
		{"the same with an ephemeral consumer", "", func(s *shopRun) {
			keeps(s)
			s.readWith("e", ephemeral)
			s.readBack("", 0)
		}},
		{"a live view is ahead of the worker", "", func(s *shopRun) {
			slow := s.order(7)
			s.missesOrder()
			s.add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "view", State: &ephemeral})
			s.at(55).deliver(slow, 1)
			s.readBack("", 0)
		}},
		{"the filter leaves it out", "", func(s *shopRun) {
			s.missesOrder()
			s.recreate()
			s.readWith("eu", history.State{Subjects: []string{"orders.eu"}, Durable: true, AckWait: 2e9})
			s.readBack("", 0)
		}},
		{"it is older than the first consumer", "", func(s *shopRun) {
			s.Traffic = s.Traffic[:1]
			for n := range 3 {
				s.order(n + 200)
			}
			s.recreate()
			s.sell(1)
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
		{"a copy of it was finished", "", func(s *shopRun) {
			s.publish("orders", 2, strconv.Itoa(-2))
			s.recreate()
			s.sell(2)
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
		{"it was skipped just before the end", "", func(s *shopRun) {
			s.at(55).order(1)
			s.recreate()
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}},
	})
}

func TestSkippedMessageHasTheTimeOfItsFault(t *testing.T) {
	h := shopHistory(func(s *shopRun) {
		s.at(7).order(1) // it waits in the backlog when the fault begins
		s.at(15).restart()
		s.recreate()
		s.readBack("", 0, s.caughtUp(explicitAcks))
	})
	if r := check.Judge(appClaim(check.AppFollows), &h); r.Verdict != check.Fail || r.Witnesses[0].At != 10*sec {
		t.Errorf("got %+v, want a failure at the kill", r)
	}
}

func TestMessagesStoredBeforeTheFirstConsumer(t *testing.T) {
	// startsLate stores three orders, and then receives the first and the last.
	startsLate := func(between func(*shopRun)) func(*shopRun) {
		return func(s *shopRun) {
			s.Traffic, s.seqs = s.Traffic[:1], map[string]uint64{}
			orders := []*history.Traffic{s.at(1).order(1), s.order(2), s.order(3)}
			s.at(3).add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "billing",
				State: &history.State{Subjects: []string{">"}, Pending: 2}})
			s.deliver(orders[0], 1)
			s.publish("invoices", 1, "1")
			between(s)
			s.deliver(orders[2], 1)
			s.publish("invoices", 3, "3")
			s.readBack("", 0)
		}
	}
	judgeShops(t, check.AppFollows, []appCase{
		{"a watcher leaves out a replaced message", "", startsLate(func(*shopRun) {})},
		{"a new consumer skips the backlog", "message-skipped", startsLate(func(s *shopRun) {
			s.at(15).restart()
			s.recreate()
		})},
	})
}

func TestOtherReadersDoNotHideASkip(t *testing.T) {
	// watched skips an order that an instance receives with core NATS. finisher publishes the invoices.
	watched := func(watcher, finisher string) func(*shopRun) {
		return func(s *shopRun) {
			order := s.missesOrder()
			s.add(history.Traffic{Kind: history.AppDeliver, Subject: "orders", Filter: "orders",
				Keys: order.Keys}).Instance = watcher
			s.recreate()
			s.at(50).sell(2)
			s.plain("ticks", 1, "")
			for _, x := range s.Traffic {
				if x.Subject == "invoices" {
					x.Instance = finisher
				}
			}
			s.readBack("", 0, s.caughtUp(explicitAcks))
		}
	}
	judgeShops(t, check.AppFollows, []appCase{
		{"a dashboard beside two stages", "message-skipped", watched("dashboard", "finisher")},
		{"the first stage counts its orders", "message-skipped", watched("shop", "finisher")},
		{"the only stage counts its orders", "message-skipped", watched("shop", "shop")},
	})
}

func TestSkipIsNotBlamedOnAnEarlierHarmlessFault(t *testing.T) {
	for _, kind := range []string{"kill-app", "pause-app"} {
		h := shopHistory(func(s *shopRun) {
			s.Events[1].At = 25 * sec // the server is down for longer, and the shop works on
			s.at(17).sell(2)
			fault := history.Event{At: 18 * sec, Kind: "fault", Name: kind + "[shop]", Nodes: []string{"shop"},
				Stage: history.StageDecided}
			healed := fault
			healed.At, healed.Stage = 22*sec, history.StageHealed
			s.Events = []history.Event{s.Events[0], fault, healed, s.Events[1]}
			if kind == "kill-app" {
				s.at(18).restart()
			}
			s.at(19).order(1)
			s.at(22).recreate()
			s.readBack("", 0, s.caughtUp(explicitAcks))
		})
		if r := check.Judge(appClaim(check.AppFollows), &h); r.Verdict != check.Fail || r.Witnesses[0].At != 18*sec {
			t.Errorf("got %+v, want a failure at the time of %s", r, kind)
		}
	}
}

func TestMessageThatUsedUpMaxDeliver(t *testing.T) {
	// ends lets the shop end while it holds the last delivery of an order. It has refused the earlier ones.
	ends := func(maxDeliver uint64, end func(*shopRun)) func(*shopRun) {
		return func(s *shopRun) {
			order := s.order(1)
			for n := range maxDeliver - 1 {
				s.say(history.SaidNak, s.deliver(order, n+1))
			}
			s.deliver(order, maxDeliver)
			end(s)
			s.at(16).sell(2)
			config := `{"ack_policy":"explicit","max_deliver":` + strconv.FormatUint(maxDeliver, 10) + `}`
			s.readBack("", 0, s.caughtUp(config))
		}
	}
	judgeShops(t, check.AppFollows, []appCase{
		{"a kill", "message-skipped", ends(1, (*shopRun).restart)},
		{"a crash", "?maybe-skipped", ends(1, (*shopRun).crash)},
		{"a kill after naks", "?maybe-skipped", ends(3, (*shopRun).restart)},
	})
}
