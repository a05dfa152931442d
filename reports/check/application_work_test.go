package check_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// ask is a driver's request. It returns its unique value.
func (s *shopRun) ask(outcome history.Outcome) []string {
	id, at := len(s.Ops)+1, int64(s.now*1e9)
	s.Ops = append(s.Ops, history.Op{ID: int64(id), Client: "drive", Kind: history.Call, Target: history.TargetDriven,
		Key: "POST /orders", Value: "v" + strconv.Itoa(id), Invoke: at, Complete: at + 1e8, Outcome: outcome})
	s.now += 0.01
	return []string{s.Ops[id-1].Value}
}

// plain is a publish without the key of a rule.
func (s *shopRun) plain(subject string, digest int, id string) *history.Traffic {
	x := s.publish(subject, 0, id)
	x.Keys, x.Digest = nil, uint64(digest)
	return x
}

// rows has three requests. The first two are in the table once.
func rows(last history.Outcome, times uint64) func(*shopRun) {
	return func(s *shopRun) {
		for i, outcome := range []history.Outcome{history.OK, history.OK, last} {
			s.add(history.Traffic{Kind: history.AppEffect, Subject: "shop", Values: s.ask(outcome),
				Count: []uint64{1, 1, times}[i]})
		}
		s.add(history.Traffic{Kind: history.AppVerified, Subject: "shop", Outcome: history.OK})
	}
}

func (example) AppWorks() (check.Checker, history.History) { return goodShop(check.AppWorks) }

func (example) AppEffects() (check.Checker, history.History) {
	return appClaim(check.AppEffects), shopHistory(rows(history.OK, 1))
}

func TestApplicationEffects(t *testing.T) {
	ends := func(outcome history.Outcome) func(*shopRun) {
		return func(s *shopRun) {
			s.ask(history.OK)
			s.add(history.Traffic{Kind: history.AppVerified, Subject: "shop", Outcome: outcome})
		}
	}
	judgeShops(t, check.AppEffects, []appCase{
		{"a row twice", "effect-repeated", rows(history.OK, 2)},
		{"a row is missing", "effect-missing", rows(history.OK, 0)},
		{"a refused request without a row", "", rows(history.Unknown, 0)},
		{"the same with one", "", rows(history.Unknown, 1)},
		{"the same with two", "effect-repeated", rows(history.Unknown, 2)},
		{"an empty table", check.CodeTooFewArrived, ends(history.OK)},
		{"the command fails", "verify-failed", ends(history.Failed)},
		{"it cannot start", check.CodeTooFewArrived, ends(history.Unknown)},
	})
}

func TestFixGoesByWhereARequestWasLost(t *testing.T) {
	for want, last := range map[string]history.Traffic{
		"Accept a request":      {Kind: history.AppPublish},
		"Read the stream":       {Kind: history.AppPublish, Stream: "S", Seq: 1},
		"Acknowledge a message": {Kind: history.AppDeliver, Stream: "S", Seq: 1},
	} {
		h := shopHistory(func(s *shopRun) {
			last.Values = s.ask(history.OK)
			s.add(last)
			rows(history.OK, 1)(s)
		})
		if fix := check.Judge(appClaim(check.AppEffects), &h).Fix; !strings.HasPrefix(fix, want) {
			t.Errorf("%q, want %s", fix, want)
		}
	}
}

func TestFixForAResultThatWasNotStored(t *testing.T) {
	h := shopHistory(func(s *shopRun) {
		values := s.ask(history.OK)
		s.deliver(s.order(1), 1).Values = values
		s.unstored("invoices", 1, "", history.Failed).Values = values
		rows(history.OK, 1)(s)
	})
	if fix := check.Judge(appClaim(check.AppEffects), &h).Fix; !strings.Contains(fix, "acknowledged its result") {
		t.Errorf("the advice is %q", fix)
	}
}

// A worker has received a message before its database went down, and answers it during the outage.
func TestEffectLostInAnOutageOfTheDatabase(t *testing.T) {
	for answer, fix := range map[string]string{history.SaidAck: "Acknowledge a message", history.SaidTerm: "Look at max"} {
		h := shopHistory(func(s *shopRun) {
			s.losesDatabase().add(history.Traffic{Kind: history.AppConsumer, Stream: "ORDERS", Consumer: "billing",
				State: &history.State{AckWait: 30 * sec}})
			d := s.at(7).deliver(s.order(1), 1)
			d.Values = s.ask(history.OK)
			s.at(12).say(answer, d)
			rows(history.OK, 1)(s)
		})
		r := check.Judge(appClaim(check.AppEffects), &h)
		if r.Code != "effect-missing" || r.Witnesses[0].At/sec != 12 || !strings.HasPrefix(r.Fix, fix) {
			t.Errorf("%s: got %+v, want a loss at 12 s and the advice %q", answer, r, fix)
		}
	}
}

func TestAnswersToDriversCount(t *testing.T) {
	loses := func(answer history.Outcome) func(*shopRun) {
		return func(s *shopRun) {
			values := s.ask(answer)
			s.unstored("orders", 1, "1", history.Failed).Values = values
		}
	}
	judgeShops(t, check.AppPublishes, []appCase{
		{"an honest error", "", loses(history.Unknown)},
		{"a hidden one", "publish-lost", loses(history.OK)},
		{"the error of another request", "publish-lost", func(s *shopRun) { s.ask(history.Unknown); loses(history.OK)(s) }},
		{"accepted, and killed", "publish-lost", func(s *shopRun) { loses(history.OK)(s); s.restart() }},
		{"asked over NATS, and never sent", "accepted-not-sent", func(s *shopRun) {
			for n := range 6 {
				asked := s.at(4.5 + float64(n)).add(history.Traffic{Kind: history.AppDeliver, Values: s.ask(history.OK)})
				if s.add(history.Traffic{Kind: history.AppRespond, Since: asked.At}); n < 5 {
					s.order(n).Values = asked.Values
				}
			}
		}},
		{"it still waited in a slow outbox", "accepted-not-sent", func(s *shopRun) {
			for n := range 5 {
				values := s.at(4 + float64(n)/10).ask(history.OK)
				s.at(7 + float64(n)/10).order(n).Values = values
			}
			s.at(8).ask(history.OK)
		}},
		{"never sent", "accepted-not-sent", func(s *shopRun) {
			for n := range 5 {
				s.at(6 + float64(n)/10).order(n).Values = s.ask(history.OK)
			}
			s.at(11).ask(history.OK)
		}},
	})
}

func TestApplicationWorks(t *testing.T) {
	naks := func(s *shopRun) {
		for n := range 5 {
			s.say(history.SaidNak, s.deliver(s.order(n), 1))
		}
	}
	judgeShops(t, check.AppWorks, []appCase{
		{"it only pulls", check.CodeTooFewArrived, func(s *shopRun) { s.add(history.Traffic{Kind: history.AppRequest}) }},
		{"it naks for ever", "finishes-nothing", naks},
		{"it naks for a while", "", func(s *shopRun) { naks(s); s.at(50).sell(9) }},
		{"it waits for a lost ack", "publisher-hangs", func(s *shopRun) { s.order(1).Fault = lostOnTheWay }},
		{"unseen work is done twice", "?handled-twice", func(s *shopRun) {
			order := s.plain("orders", 1, "")
			s.say(history.SaidAck, s.deliver(order, 1))
			s.say(history.SaidAck, s.deliver(order, 2))
			s.add(history.Traffic{Kind: history.AppVerified, Subject: "it prints no value", Outcome: history.OK})
		}},
	})
}

func TestIDsThatDoNotFollowTheContent(t *testing.T) {
	again := func(every float64) func(*shopRun) {
		return func(s *shopRun) {
			for n := range 12 {
				if n == 6 {
					s.restart()
				}
				x := s.at(20+every*float64(n)).plain("ticks", n+1, strconv.Itoa(n%6))
				x.Seq, x.Duplicate = uint64(n%6+1), n >= 6
			}
		}
	}
	judgeShops(t, check.AppDuplicates, []appCase{
		{"a counter begins again", "id-collision", again(1)},
		{"a batch is repeated with new timestamps", "?id-with-other-content", again(0.1)},
		{"a trace id for each attempt", "retry-without-id", func(s *shopRun) {
			first, second := s.plain("ticks", 1, ""), s.plain("ticks", 2, "")
			first.Fault, first.Payload, second.Payload = lostOnTheWay, 7, 7
		}},
	})
}

func TestSlowConsumersInLogs(t *testing.T) {
	for _, line := range []string{"+ event: slow consumers for subscription 3", "+ Slow consumer detected on subject a",
		"- slow consumers: 0", "- installing the slow consumer handler"} {
		if history.LogsSlowConsumer(line) != strings.HasPrefix(line, "+") {
			t.Error(line)
		}
	}
}

func TestCallerInTheProjectMayHaveGotTheError(t *testing.T) {
	loses := func(subject, called string, driven bool) func(*shopRun) {
		return func(s *shopRun) {
			x := s.unstored(subject, 1, "1", history.Failed)
			if driven {
				x.Values = s.ask(history.OK)
			}
			s.add(history.Traffic{Kind: history.AppCalled, Subject: called, Text: "generator"})
		}
	}
	judgeShops(t, check.AppPublishes, []appCase{
		{"the work of a generator", "?caller-unseen", loses("orders", "orders", false)},
		{"its own work", "publish-lost", loses("ticks", "orders", false)},
		{"an accepted request", "publish-lost", loses("orders", "orders", true)},
		{"the result of a delivery", "publish-lost", loses("invoices", "invoices", false)},
	})
}

func TestEvidenceNamesOnlyTheFaultThatStruckItsMessage(t *testing.T) {
	for _, struck := range []bool{true, false} {
		var at int64
		h := shopHistory(func(s *shopRun) {
			rows(history.OK, 2)(s) // during the kill
			order := s.order(1)
			first := s.at(20).deliver(order, 1)
			ack, second := s.say(history.SaidAck, first), s.at(40).deliver(order, 2)
			first.Values, second.Values, at = []string{"v3"}, []string{"v3"}, second.At
			for _, stage := range []history.Stage{history.StageDecided, history.StageInForce} {
				if struck {
					at = ack.At
					s.Events = append(s.Events,
						history.Event{At: at, Name: "f", Stage: stage, Nodes: []string{"shop"}}.OfFault("deliver-twice", 0))
				}
			}
		})
		w := check.Judge(appClaim(check.AppEffects), &h).Witnesses[0]
		if w.At != at || strings.Contains(w.Text, "deliver-twice") != struck || strings.Contains(w.Text, "kill") {
			t.Errorf("struck: %t; at %d, want %d: %s", struck, w.At, at, w.Text)
		}
	}
}

func (s *shopRun) crash() {
	s.add(history.Traffic{Kind: history.AppExit, By: history.ByApplication, Outcome: history.Failed})
	s.add(history.Traffic{Kind: history.AppStart})
}

// spared moves the fault to another NATS client.
func (s *shopRun) spared() *shopRun {
	s.losesDatabase().add(history.Traffic{Kind: history.AppConnect}).Instance = "other"
	return s
}

// losesDatabase moves the fault to an instance that does not use NATS.
func (s *shopRun) losesDatabase() *shopRun {
	s.Events[0].Nodes = []string{"other"}
	s.add(history.Traffic{Kind: history.AppStart}).Instance = "other"
	return s
}

func (example) AppExits() (check.Checker, history.History) {
	return appClaim(check.AppExits), shopHistory(func(s *shopRun) { s.crash(); s.sell(1) })
}

func TestApplicationExits(t *testing.T) {
	const fails, warns = check.CodeOutOfBounds, "?exited-under-fault"
	atWork := func(s *shopRun) { s.sell(1); s.crash(); s.sell(2) }
	judgeShops(t, check.AppExits, []appCase{
		{"under a fault", warns, atWork},
		{"until the fault is over", warns, func(s *shopRun) { s.crash(); s.at(14).crash(); s.at(16).sell(1) }},
		{"after a long timeout", warns, func(s *shopRun) { s.at(40).crash(); s.sell(1) }},
		{"it lacks another service", warns, func(s *shopRun) { atWork(s.spared()) }},
		{"that service is back", fails, func(s *shopRun) { atWork(s.spared().at(17)) }},
		{"a stale connection to the database", warns, func(s *shopRun) { atWork(s.losesDatabase().at(17)) }},
		{"before the fault", fails, func(s *shopRun) { atWork(s.at(8)) }},
		{"long after it", fails, func(s *shopRun) { atWork(s.at(40)) }},
		{"with and without a fault", fails + warns, func(s *shopRun) { atWork(s); atWork(s.at(40)) }},
		{"no work follows", fails, (*shopRun).crash},
		{"always at one message", fails, func(s *shopRun) {
			order := s.order(1)
			for n := range uint64(3) {
				s.deliver(order, n+1)
				s.crash()
			}
		}},
	})
}

func TestDuplicateThatVerifyShowsHarmless(t *testing.T) {
	const fails, warns = "retry-without-id", "?duplicate-absorbed"
	// twice stores an order twice. Each consumer acknowledges some copies, and each command prints some rows.
	twice := func(id string, acks []int, rows ...uint64) func(*shopRun) {
		return func(s *shopRun) {
			values := s.ask(history.OK)
			copies := []*history.Traffic{s.plain("orders", 1, id), s.at(20).plain("orders", 1, id)}
			copies[0].Fault, copies[0].Values, copies[1].Values = lostOnTheWay, values, values
			for i, n := range acks {
				for _, x := range copies[:n] {
					d := s.deliver(x, 1)
					d.Consumer = []string{"billing", "mail"}[i]
					s.say(history.SaidAck, d)
				}
			}
			for i, n := range rows {
				s.add(history.Traffic{Kind: history.AppEffect, Subject: strconv.Itoa(i), Values: values, Count: n})
				s.add(history.Traffic{Kind: history.AppVerified, Subject: strconv.Itoa(i), Outcome: history.OK})
			}
		}
	}
	judgeShops(t, check.AppDuplicates, []appCase{
		{"one row", warns, twice("", []int{2}, 1)},
		{"after the window", warns, twice("a", []int{2}, 1)},
		{"two rows", fails, twice("", []int{2}, 2)},
		{"two rows after the window", "retry-after-window", twice("a", []int{2}, 2)},
		{"two rows in another table", fails, twice("", []int{2}, 1, 2)},
		{"no command", fails, twice("", []int{2})},
		{"the copy still waits", fails, twice("", []int{1}, 1)},
		{"one command for two consumers", fails, twice("", []int{2, 2}, 1)},
		{"one for each", warns, twice("", []int{2, 2}, 1, 1)},
		{"the command started after the last ack", warns, func(s *shopRun) {
			twice("", []int{2}, 1)(s)
			verified := s.Traffic[len(s.Traffic)-1]
			verified.Since = verified.At - 1
		}},
		{"the copy was acked while the command ran", fails, func(s *shopRun) {
			twice("", []int{2}, 1)(s)
			lastAck, verified := s.Traffic[len(s.Traffic)-3], s.Traffic[len(s.Traffic)-1]
			verified.Since = lastAck.At - 1
		}},
		{"the command fails", fails, func(s *shopRun) {
			twice("", []int{2}, 1)(s)
			s.Traffic[len(s.Traffic)-1].Outcome = history.Failed
		}},
	})
}

func TestLostWorkHasTheTimeOfTheFaultThatLostIt(t *testing.T) {
	const killedAt = 10
	acks := func(s *shopRun, order int) { s.say(history.SaidAck, s.deliver(s.order(order), 1)) }
	batches := func(s *shopRun) { acks(s.at(20), 2); s.at(24).publish("invoices", 2, "") }
	// receives delivers a request, and records how often 'verify' found it.
	receives := func(s *shopRun, rows uint64) {
		values := s.ask(history.OK)
		s.deliver(s.order(1), 1).Values = values
		s.add(history.Traffic{Kind: history.AppEffect, Subject: "shop", Values: values, Count: rows})
	}
	verifies := func(s *shopRun) {
		receives(s.at(20), 1)
		s.add(history.Traffic{Kind: history.AppVerified, Subject: "shop", Outcome: history.OK})
	}
	for name, c := range map[string]struct {
		aspect        check.Aspect
		before, after func(*shopRun)
		want          int64 // in seconds
	}{
		"a batch in memory":   {check.AppFollows, func(s *shopRun) { acks(s.at(7), 1) }, batches, killedAt},
		"long before the end": {check.AppFollows, func(s *shopRun) { acks(s.at(1), 1) }, batches, 1},
		"it never acks early": {check.AppFollows, func(s *shopRun) { acks(s.at(9.9), 1) }, func(*shopRun) {}, 9},
		"a failed result": {check.AppFollows, func(s *shopRun) {
			acks(s.at(6), 1)
			s.at(8).unstored("invoices", 1, "", history.Failed)
		}, batches, 8},
		"a row in memory": {check.AppEffects, func(s *shopRun) { receives(s.at(7), 0) }, verifies, killedAt},
		"a later row was written": {check.AppEffects, func(s *shopRun) {
			receives(s.at(7), 0)
			receives(s.at(8), 1)
		}, verifies, 7},
	} {
		h := shopHistory(func(s *shopRun) {
			s.Events[0].Nodes = []string{"shop"}
			c.before(s)
			s.at(killedAt + 1).restart()
			c.after(s)
		})
		if r := check.Judge(appClaim(c.aspect), &h); r.Verdict != check.Fail || r.Witnesses[0].At/sec != c.want {
			t.Errorf("%s: got %+v, want a failure at %d s", name, r, c.want)
		}
	}
}
