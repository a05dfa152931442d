package check_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// shopRun writes the traffic of a shop. It works until 10 s, a fault lasts until 15 s, and the run ends
// at 60 s.
type shopRun struct {
	history.History
	now  float64 // seconds
	seqs map[string]uint64
}

var invoiceRule = history.Rule{Each: "orders", LeadsTo: "invoices", By: "order"}

func (s *shopRun) at(seconds float64) *shopRun { s.now = seconds; return s }

func (s *shopRun) add(x history.Traffic) *history.Traffic {
	s.now += 0.01
	x.At, x.Instance = int64(s.now*1e9), "shop"
	s.Traffic = append(s.Traffic, &x)
	return &x
}

// publish is stored and acknowledged.
func (s *shopRun) publish(subject string, order int, id string) *history.Traffic {
	s.seqs[subject]++
	x := s.add(history.Traffic{Kind: history.AppPublish, Subject: subject, Stream: strings.ToUpper(subject), MsgID: id,
		Seq: s.seqs[subject], Reply: true, Outcome: history.OK,
		Keys: []history.Key{{By: "order", Value: strconv.Itoa(order)}}})
	x.Done = x.At + 1
	return x
}

func (s *shopRun) unstored(subject string, order int, id string, outcome history.Outcome) *history.Traffic {
	x := s.publish(subject, order, id)
	x.Stream, x.Seq, x.Outcome = "", 0, outcome
	return x
}

// conflict is a publish that the stream refuses, because it expects another last sequence.
func (s *shopRun) conflict(subject string, order int) {
	x := s.unstored(subject, order, "", history.Failed)
	x.Stream, x.Conditional = strings.ToUpper(subject), true
}

func (s *shopRun) deliver(order *history.Traffic, count uint64) *history.Traffic {
	return s.add(history.Traffic{Kind: history.AppDeliver, Subject: order.Subject, Stream: order.Stream, Seq: order.Seq,
		Keys: order.Keys, MsgID: order.MsgID, Consumer: "billing", Count: count})
}

func (s *shopRun) say(word string, d *history.Traffic) *history.Traffic {
	return s.add(history.Traffic{Kind: history.AppAck, Stream: d.Stream, Consumer: d.Consumer, Seq: d.Seq, Count: d.Count,
		Text: word})
}

func (s *shopRun) order(n int) *history.Traffic { return s.publish("orders", n, strconv.Itoa(n)) }

func (s *shopRun) sell(n int) {
	d := s.deliver(s.order(n), 1)
	s.publish("invoices", n, strconv.Itoa(n))
	s.say(history.SaidAck, d)
}

func (s *shopRun) link(kind history.TrafficKind, conn int, node string) {
	s.add(history.Traffic{Kind: kind, Conn: conn, Node: node, By: history.ByServer})
}

func (s *shopRun) restart() {
	s.add(history.Traffic{Kind: history.AppExit, By: history.ByHarness})
	s.add(history.Traffic{Kind: history.AppStart})
}

func shopHistory(does func(*shopRun)) history.History {
	s := &shopRun{seqs: map[string]uint64{}}
	s.Events = []history.Event{{At: 10e9, Kind: "fault", Name: "kill[n1]", Stage: history.StageDecided},
		{At: 15e9, Kind: "fault", Name: "kill[n1]", Stage: history.StageHealed}}
	s.add(history.Traffic{Kind: history.AppStart})
	s.link(history.AppConnect, 1, "n1")
	for _, subject := range []string{"orders", "invoices", "ticks", "jobs"} {
		s.add(history.Traffic{Kind: history.AppStream, Stream: strings.ToUpper(subject),
			State: &history.State{Subjects: []string{subject}, Window: 5e9, Whole: subject != "jobs"}})
	}
	s.add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "billing",
		State: &history.State{Subjects: []string{">"}, Durable: true, AckWait: 2e9}})
	for n := range 5 {
		s.at(float64(n + 1)).sell(n + 100)
	}
	does(s.at(10))
	s.at(60).add(history.Traffic{Kind: history.AppEnd})
	return s.History
}

func appClaim(a check.Aspect) check.Application {
	c := check.Application{Aspect: a, Servers: 3, PatienceSeconds: 20, Of: "shop", Expect: "once"}
	if a == check.AppFollows {
		c.Rule = &invoiceRule
	}
	return c
}

func goodShop(a check.Aspect) (check.Checker, history.History) {
	return appClaim(a), shopHistory(func(s *shopRun) {
		s.link(history.AppDisconnect, 1, "n1")
		s.link(history.AppConnect, 2, "n2")
		s.at(50).sell(1)
		s.Ops = []history.Op{{ID: 1, Kind: history.Call, Outcome: history.OK, Invoke: 2, Complete: 3}}
	})
}

func (example) AppDuplicates() (check.Checker, history.History) { return goodShop(check.AppDuplicates) }
func (example) AppPublishes() (check.Checker, history.History)  { return goodShop(check.AppPublishes) }
func (example) AppFollows() (check.Checker, history.History)    { return goodShop(check.AppFollows) }
func (example) AppAckWait() (check.Checker, history.History)    { return goodShop(check.AppAckWait) }
func (example) AppReconnects() (check.Checker, history.History) { return goodShop(check.AppReconnects) }
func (example) AppReads() (check.Checker, history.History)      { return goodShop(check.AppReads) }
func (example) AppKeepsUp() (check.Checker, history.History)    { return goodShop(check.AppKeepsUp) }

// appCase wants the code of a result, followed by those of its warnings with a "?".
type appCase struct {
	name, want string
	does       func(*shopRun)
}

func judgeShops(t *testing.T, a check.Aspect, cases []appCase) {
	t.Helper()
	for _, c := range cases {
		h := shopHistory(c.does)
		r := check.Judge(appClaim(a), &h)
		got := r.Code
		for _, w := range r.Warnings {
			got += "?" + w.Code
		}
		lacksFix := r.Fix == "" && a != check.AppExits // the report advises on each exit
		if got != c.want || r.Verdict == check.Fail && (lacksFix || len(r.Witnesses) == 0) {
			t.Errorf("%s: %q, want %q: %+v", c.name, got, c.want, r)
		}
	}
}

const lostOnTheWay = "a fault"

func TestApplicationDuplicates(t *testing.T) {
	retry := func(first, second string, at float64) func(*shopRun) {
		return func(s *shopRun) {
			s.publish("ticks", 1, first).Fault = lostOnTheWay
			s.at(at).publish("ticks", 1, second)
		}
	}
	habit := func(s *shopRun) { s.at(2).publish("ticks", 2, "x"); s.publish("ticks", 2, "y"); s.at(10) }
	judgeShops(t, check.AppDuplicates, []appCase{
		{"retry without an id", "retry-without-id", retry("", "", 12)},
		{"retry with a new id", "retry-with-new-id", retry("a", "b", 12)},
		{"retry after the window", "retry-after-window", retry("a", "a", 16)},
		{"the server forgot the id", "?id-forgotten", retry("a", "a", 12)},
		{"retry with its id", "", func(s *shopRun) { retry("a", "a", 12)(s); s.Traffic[len(s.Traffic)-1].Seq = 1 }},
		{"the first was not stored", "", func(s *shopRun) {
			s.unstored("ticks", 1, "", history.Unknown)
			s.publish("ticks", 1, "")
		}},
		{"only the read-back shows the first", "retry-without-id", func(s *shopRun) {
			x := s.unstored("ticks", 1, "", history.Unknown)
			s.publish("ticks", 1, "")
			s.add(history.Traffic{Kind: history.AppStored, Stream: "TICKS", Subject: "ticks", Seq: 1, Keys: x.Keys})
		}},
		{"attempts from the reconnect buffer", "retry-without-id", func(s *shopRun) {
			s.link(history.AppDisconnect, 1, "n1")
			s.at(15).link(history.AppConnect, 2, "n1")
			s.publish("orders", 1, "")
			s.publish("orders", 1, "")
		}},
		{"nothing but equal payloads after a reconnect", "", func(s *shopRun) {
			s.link(history.AppDisconnect, 1, "n1")
			s.link(history.AppConnect, 2, "n1")
			s.publish("ticks", 1, "")
			s.publish("ticks", 1, "")
		}},
		{"equal payloads on purpose", "", func(s *shopRun) { s.publish("orders", 1, ""); s.publish("orders", 1, "") }},
		{"the same with a lost ack", "?maybe-stored-twice", func(s *shopRun) { habit(s); retry("", "", 12)(s) }},
		{"the same with ids", "", func(s *shopRun) { habit(s); retry("a", "b", 12)(s) }},
		{"a habit on another subject", "retry-without-id", func(s *shopRun) {
			habit(s)
			s.publish("jobs", 1, "").Fault = lostOnTheWay
			s.publish("jobs", 1, "")
		}},
		{"it counts from 1 after a restart", "", func(s *shopRun) {
			s.publish("ticks", 1, "")
			s.restart()
			s.publish("ticks", 1, "")
		}},
		{"a put that is repeated", "", func(s *shopRun) {
			s.publish("$KV.a.b", 1, "").Fault = lostOnTheWay
			s.publish("$KV.a.b", 1, "")
		}},
		{"a redelivery", "repeated-effect", billTwice("", "")},
	})
}

func billTwice(ids ...string) func(*shopRun) {
	return func(s *shopRun) {
		order := s.order(1)
		for i, id := range ids {
			d := s.deliver(order, uint64(i+1))
			s.publish("invoices", 1, id)
			s.say(history.SaidAck, d)
		}
	}
}

func TestApplicationPublishes(t *testing.T) {
	fails := func(s *shopRun) { s.unstored("orders", 1, "1", history.Failed) }
	judgeShops(t, check.AppPublishes, []appCase{
		{"refused", "publish-lost", fails},
		{"no answer", "publish-lost", func(s *shopRun) { s.unstored("orders", 1, "", history.Unknown) }},
		{"it gives up", "publish-lost", func(s *shopRun) { fails(s); fails(s) }},
		{"it gives up on a work queue", "publish-lost", func(s *shopRun) {
			s.unstored("jobs", 1, "", history.Failed)
			s.unstored("jobs", 1, "", history.Failed)
		}},
		{"one of many equal ones", "publish-lost", func(s *shopRun) {
			for range 3 {
				s.publish("ticks", 1, "")
			}
			s.unstored("ticks", 1, "", history.Unknown)
		}},
		{"repeated", "", func(s *shopRun) { fails(s); s.order(1) }},
		{"killed before it could", "", func(s *shopRun) { fails(s); s.at(20).restart() }},
		{"at the end", "", func(s *shopRun) { fails(s.at(59)) }},
		{"stored by luck", "?publish-not-repeated", func(s *shopRun) { s.order(1).Fault = lostOnTheWay }},
		{"the stream removes messages", "?publish-not-repeated", func(s *shopRun) {
			s.unstored("jobs", 1, "", history.Unknown)
		}},
		{"it asks for no ack", "publish-lost?publish-without-ack", func(s *shopRun) {
			s.unstored("orders", 1, "", history.Unknown).Reply = false
		}},
		{"no stream has the subject", "", func(s *shopRun) { s.unstored("prices", 1, "", history.Failed) }},
		{"a lost race", "", func(s *shopRun) { s.conflict("orders", 1) }},
		{"an unanswered conditional publish", "publish-lost", func(s *shopRun) {
			s.unstored("orders", 1, "", history.Unknown).Conditional = true
		}},
		{"its retry loses a race", "", func(s *shopRun) {
			s.unstored("orders", 1, "", history.Unknown).Conditional = true
			s.conflict("orders", 1)
		}},
		{"it computes another message", "?publish-not-repeated", func(s *shopRun) {
			lost := s.unstored("orders", 1, "", history.Unknown)
			lost.Conditional, lost.Digest = true, 1
			next := s.publish("orders", 2, "")
			next.Conditional, next.Digest = true, 2
		}},
		{"it reports the failure", "?publish-not-repeated", func(s *shopRun) {
			fails(s)
			s.Ops = []history.Op{{ID: 1, Client: "shop", Kind: history.Call, Outcome: history.Failed, Invoke: 11e9,
				Complete: 11e9}}
		}},
		{"a nak excuses only the invoice", "publish-lost?publish-not-repeated", func(s *shopRun) {
			d := s.deliver(s.order(2), 1)
			s.unstored("invoices", 2, "", history.Failed)
			fails(s)
			s.say(history.SaidNak, d)
		}},
	})
}

func TestApplicationFollows(t *testing.T) {
	acks := func(s *shopRun) { s.say(history.SaidAck, s.deliver(s.order(1), 1)) }
	judgeShops(t, check.AppFollows, []appCase{
		{"only an ack", "acked-without-work", acks},
		{"the invoice fails", "acked-without-work", func(s *shopRun) {
			acks(s)
			s.unstored("invoices", 1, "", history.Unknown)
		}},
		{"the ack comes first", "?ack-before-work", func(s *shopRun) { acks(s); s.publish("invoices", 1, "") }},
		{"at the end", "", func(s *shopRun) { acks(s.at(59)) }},
		{"given up", "?no-effect", func(s *shopRun) { s.at(6).say(history.SaidTerm, s.deliver(s.order(1), 1)) }},
		{"another consumer is done first", "", func(s *shopRun) {
			d := s.at(20).deliver(s.order(1), 1)
			d.Consumer = "audit"
			s.say(history.SaidAck, d)
		}},
		{"two invoices", "repeated-effect", billTwice("a", "b")},
		{"one id", "", billTwice("a", "a")},
		{"two orders with one number", "", func(s *shopRun) { billTwice("a")(s); billTwice("b")(s) }},
		{"the key is misspelt", check.CodeTooFewArrived, func(s *shopRun) {
			for _, x := range s.Traffic {
				if x.Subject == "invoices" {
					x.Keys = nil
				}
			}
		}},
	})
}

func TestApplicationAckWait(t *testing.T) {
	slow := func(from float64, meanwhile func(*shopRun, *history.Traffic)) func(*shopRun) {
		return func(s *shopRun) {
			d := s.at(from).deliver(s.order(1), 1)
			meanwhile(s.at(from+1.5), d)
			s.at(from+3).say(history.SaidAck, d)
		}
	}
	again := func(s *shopRun, d *history.Traffic) { s.deliver(d, 2) }
	judgeShops(t, check.AppAckWait, []appCase{
		{"delivered again", "ack-wait-exceeded", slow(40, again)},
		{"during a fault", "", slow(11, again)},
		{"long after that fault", "?ack-late", func(s *shopRun) {
			d := s.at(11).deliver(s.order(1), 1)
			again(s.at(12.5), d)
			s.at(45).say(history.SaidAck, d)
		}},
		{"a stream does not answer", "", slow(40, func(s *shopRun, d *history.Traffic) {
			s.unstored("invoices", 1, "", history.Unknown)
			again(s, d)
		})},
		{"late, without harm", "?ack-late", slow(40, func(*shopRun, *history.Traffic) {})},
		{"in progress", "", slow(40, func(s *shopRun, d *history.Traffic) { s.say(history.SaidProgress, d) })},
	})
}

func TestApplicationReconnects(t *testing.T) {
	dials := func(nodes ...string) func(*shopRun) {
		return func(s *shopRun) {
			s.link(history.AppDisconnect, 1, "n1")
			for i, node := range nodes {
				name, up := strings.CutSuffix(node, " up")
				s.link(map[bool]history.TrafficKind{false: history.AppDial, true: history.AppConnect}[up], i+3, name)
			}
		}
	}
	judgeShops(t, check.AppReconnects, []appCase{
		{"gives up", "never-reconnected", dials("n2", "n3")},
		{"one server", "one-server", dials("n1", "n1", "n1", "n1 up")},
		{"the server is back at once", "", dials("n1", "n1 up")},
		{"all servers", "", dials("n1", "n2", "n3", "n1 up")},
		{"it exits and starts again", "", func(s *shopRun) { dials()(s); s.restart() }},
		{"one of two gives up", "never-reconnected", func(s *shopRun) {
			s.at(1).link(history.AppConnect, 2, "n1")
			s.at(10).link(history.AppDisconnect, 2, "n1")
			dials("n2 up")(s)
		}},
		{"nothing broke", check.CodeNoOps, func(*shopRun) {}},
	})
}

func TestApplicationReads(t *testing.T) {
	core := func(delivered ...float64) func(*shopRun) {
		return func(s *shopRun) {
			for _, at := range []float64{5, 12, 50} {
				if s.at(at).add(history.Traffic{Kind: history.AppPublish, Subject: "views"}); slices.Contains(delivered, at) {
					s.add(history.Traffic{Kind: history.AppDeliver, Subject: "views", Filter: "views"})
				}
			}
		}
	}
	watcher := func(consumers ...string) func(*shopRun) {
		return func(s *shopRun) {
			for i, at := range []float64{2, 8, 20} {
				if put := s.at(at).publish("kv_prices", i, ""); i < len(consumers) {
					s.deliver(put, 1).Consumer = consumers[i]
					s.add(history.Traffic{Kind: history.AppConsumer, Stream: put.Stream, Consumer: consumers[i],
						State: &history.State{Subjects: []string{">"}}})
				}
			}
		}
	}
	judgeShops(t, check.AppReads, []appCase{
		{"a consumer", "stays-silent", func(s *shopRun) { s.at(20).order(1) }},
		{"a driver has published", "stays-silent", func(s *shopRun) {
			x := s.at(20).order(1)
			x.Kind, x.Instance, x.Conn = history.AppDriven, "", 0
		}},
		{"nothing was published", "", func(*shopRun) {}},
		{"only just published", "", func(s *shopRun) { s.at(55).order(1) }},
		{"without a fault", "?stopped-reading", func(s *shopRun) { s.at(6).order(1) }},
		{"a subscription", "stays-silent", core(5)},
		{"core NATS lost one", "", core(5, 50)},
		{"unsubscribed", "", func(s *shopRun) {
			core(5)(s)
			s.at(11).add(history.Traffic{Kind: history.AppUnsubscribe, Subject: "views"})
		}},
		{"a watcher", "stays-silent", watcher("a", "a")},
		{"it has a new consumer", "", watcher("a", "a", "b")},
		{"it only listed the keys", "", watcher("a")},
	})
}

func TestReaderThatItsProgramEnded(t *testing.T) {
	const silent, unsure = "stays-silent", "?stopped-under-fault"
	requests := func(s *shopRun, call string) *history.Traffic {
		return s.add(history.Traffic{Kind: history.AppRequest, Subject: "$JS.API.CONSUMER." + call})
	}
	pulls := func(s *shopRun, consumer string) {
		s.add(history.Traffic{Kind: history.AppRequest, Stream: "KV_A", Consumer: consumer})
	}
	leavesAtError := func(s *shopRun) {
		s.add(history.Traffic{Kind: history.AppUnsubscribe, Stream: "KV_A", Consumer: "w", Outcome: history.Failed})
	}
	create := func(s *shopRun, name string) {
		s.add(history.Traffic{Kind: history.AppConsumer, Stream: "KV_A", Consumer: name,
			State: &history.State{Subjects: []string{">"}}})
	}
	deletes := func(s *shopRun) { requests(s, "DELETE.KV_A.w") }
	leaves := func(s *shopRun, stream, consumer string) {
		s.add(history.Traffic{Kind: history.AppUnsubscribe, Stream: stream, Consumer: consumer})
	}
	closes := func(s *shopRun) { s.add(history.Traffic{Kind: history.AppDisconnect, By: history.ByApplication}) }
	// watch has one writer before the fault, and one after it.
	watch := func(before, after string, stop func(*shopRun)) func(*shopRun) {
		return func(s *shopRun) {
			create(s.at(5), "w")
			for _, at := range []float64{6, 8} {
				put := s.at(at).publish("kv_a", 1, "")
				put.Instance, s.deliver(put, 1).Consumer = before, "w"
			}
			stop(s.at(12))
			s.at(20).publish("kv_a", 1, "").Instance = after
		}
	}
	watchOther := func(stop func(*shopRun)) func(*shopRun) { return watch("other", "other", stop) }
	judgeShops(t, check.AppReads, []appCase{
		{"it deletes its watcher", "", watchOther(func(s *shopRun) { deletes(s.spared()) })},
		{"it unsubscribes", "", watchOther(func(s *shopRun) { leaves(s.spared(), "KV_A", "w") })},
		{"it closes that connection", "", watchOther(func(s *shopRun) { closes(s.at(9)) })},
		{"it stops another one", silent, watchOther(func(s *shopRun) { leaves(s.spared(), "KV_A", "x") })},
		{"its next one is silent", silent, watchOther(func(s *shopRun) { create(s.spared(), "x"); deletes(s) })},
		{"it was silent before", silent, watchOther(func(s *shopRun) { deletes(s.spared().at(30)) })},
		{"it deletes under a fault", unsure, watchOther(deletes)},
		{"it closes under a fault", unsure, watchOther(closes)},
		{"it unsubscribes under a fault", unsure, watchOther(func(s *shopRun) { leaves(s, "KV_A", "w") })},
		{"it closes after a reconnect", unsure, watchOther(func(s *shopRun) {
			s.link(history.AppDisconnect, 0, "n1")
			s.link(history.AppConnect, 2, "n2")
			s.add(history.Traffic{Kind: history.AppDisconnect, By: history.ByApplication, Conn: 2})
		})},
		{"its library replaces a stale connection", silent, watchOther(func(s *shopRun) {
			closes(s)
			s.link(history.AppConnect, 2, "n2")
		})},
		{"the fault delays a delivery past the stop", unsure, watchOther(func(s *shopRun) {
			put := s.publish("kv_a", 1, "")
			put.Instance = "other"
			leaves(s, "KV_A", "w")
			s.at(15).deliver(put, 1).Consumer = "w"
		})},
		{"it misses a message just before its stop", unsure, watchOther(func(s *shopRun) {
			s.publish("kv_a", 1, "")
			deletes(s.at(17))
		})},
		{"it gives up at an error", silent, watchOther(func(s *shopRun) { leavesAtError(s); deletes(s) })},
		{"its library fails to replace it", silent, watchOther(func(s *shopRun) {
			leaves(s, "KV_A", "w")
			requests(s, "CREATE.KV_A.x")
			deletes(s)
		})},
		{"it switches to another filter", unsure, watchOther(func(s *shopRun) {
			leaves(s, "KV_A", "w")
			requests(s, "CREATE.KV_A.x.other")
		})},
		{"an ordered consumer is stopped in its reset", unsure, watchOther(func(s *shopRun) {
			pulls(s, "w")
			leavesAtError(s)
			requests(s, "CREATE.KV_A.x")
			create(s, "x")
		})},
		{"it is silent after its reset", silent, watchOther(func(s *shopRun) {
			pulls(s, "w")
			leavesAtError(s)
			create(s, "x")
			pulls(s, "x")
		})},
		{"it pauses the consumer", "", watchOther(func(s *shopRun) { requests(s, "PAUSE.KV_A.w").TTL = 100 * sec })},
		{"the pause is over", silent, watchOther(func(s *shopRun) { requests(s, "PAUSE.KV_A.w").TTL = sec })},
		{"it takes a lease over under a fault", "", watch("other", "shop", deletes)},
		{"it has always written", unsure, watch("shop", "shop", deletes)},
		{"a durable consumer", "", func(s *shopRun) { leaves(s.at(8), "ORDERS", "billing"); s.at(20).order(1) }},
		{"a durable consumer under a fault", unsure, func(s *shopRun) {
			leaves(s.at(12), "ORDERS", "billing")
			s.at(20).plain("orders", 1, "")
		}},
	})
}

func TestStopOfTheOnlyReaderIsReported(t *testing.T) {
	h := shopHistory(func(s *shopRun) {
		s.at(12).add(history.Traffic{Kind: history.AppUnsubscribe, Stream: "ORDERS", Consumer: "billing"})
		s.at(20).plain("orders", 1, "")
	})
	claim := appClaim(check.AppReads)
	claim.MustReceive = true
	if r := check.Judge(claim, &h); r.Verdict != check.Pass || len(r.Warnings) != 1 {
		t.Errorf("got %+v, want a pass with a warning", r)
	}
}

func TestApplicationKeepsUp(t *testing.T) {
	tells := func(kind history.TrafficKind, by, text string) func(*shopRun) {
		return func(s *shopRun) { s.add(history.Traffic{Kind: kind, By: by, Text: text}) }
	}
	dropped := tells(history.AppError, history.ByServer, "Slow Consumer (Pending Bytes)")
	judgeShops(t, check.AppKeepsUp, []appCase{
		{"the server", "slow-consumer", dropped},
		{"the client", "slow-consumer", tells(history.AppLog, "", "nats: slow consumer, messages dropped")},
		{"a counter in the log", "", tells(history.AppLog, "", "Slow Consumers: 0")},
		{"it stalls", "?falls-behind", tells(history.AppError, history.ByHarness, "it has not read")},
		{"a backlog", "?falls-behind", func(s *shopRun) {
			first := s.order(1)
			s.order(2)
			s.at(59).deliver(first, 1)
		}},
		{"the harness froze it", "", func(s *shopRun) {
			s.Events = append(s.Events, history.Event{At: 9e9, Kind: "fault", Name: "f pause-app[shop]",
				Nodes: []string{"shop"}})
			dropped(s)
		}},
	})
}

func TestAConditionalRetryWithANewExpectationIsADuplicate(t *testing.T) {
	judgeShops(t, check.AppDuplicates, []appCase{{"it reads the sequence again", "retry-without-id", func(s *shopRun) {
		first := s.publish("orders", 1, "")
		first.Conditional, first.Fault = true, "drop-publish-ack"
		s.conflict("orders", 1)
		s.publish("orders", 1, "").Conditional = true
	}}})
}

func TestARecordingMustOutlastTheFaults(t *testing.T) {
	for fullAt, want := range map[float64]check.Verdict{6: check.Inconclusive, 30: check.Inconclusive, 40: check.Pass} {
		h := shopHistory(func(s *shopRun) { s.at(fullAt).add(history.Traffic{Kind: history.AppFull}) })
		if r := check.Judge(appClaim(check.AppRecorded), &h); r.Verdict != want {
			t.Errorf("a recording that stops at %v s: %s: %s", fullAt, r.Verdict, r.Reason)
		}
	}
}
