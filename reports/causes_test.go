package reports_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/judge"
	"github.com/unibus/unibus/reports/internal/sample"
)

// tillRun is a record in which a till publishes to SALES, and a clerk reads that. The till loses an ack at 10 s.
// n1 is killed at 20 s, and restarted at 40 s. Times are in seconds.
type tillRun struct{ history.History }

func newTillRun() *tillRun {
	r := &tillRun{}
	r.fault("drop-publish-ack[till]", 10, 10, 10)
	r.fault("kill[n1]", 20, 21, 23)
	r.fault("restart[n1]", 40, 41, 43)
	r.add(1, "till", history.Traffic{Kind: history.AppStart})
	r.sell(2, "")
	r.add(2, "clerk", history.Traffic{Kind: history.AppDeliver, Subject: "sales", Stream: "SALES"})
	r.add(90, "", history.Traffic{Kind: history.AppEnd})
	return r
}

func (r *tillRun) fault(name string, times ...int64) {
	_, victim, _ := strings.Cut(strings.TrimSuffix(name, "]"), "[")
	for i, stage := range []history.Stage{history.StageDecided, history.StageInForce, history.StageHealing} {
		r.Events = append(r.Events, history.Event{At: times[i] * second, Kind: "fault", Name: name, Stage: stage,
			Nodes: []string{victim}})
	}
}

func (r *tillRun) add(at int64, instance string, x history.Traffic) {
	x.At, x.Instance = at*second, instance
	r.Traffic = append(r.Traffic, &x)
}

func (r *tillRun) sell(at int64, fault string) {
	r.add(at, "till", history.Traffic{Kind: history.AppPublish, Subject: "sales", Stream: "SALES", Seq: uint64(at),
		Digest: uint64(at), Reply: true, Outcome: history.OK, Done: at*second + 1, Fault: fault})
}

// deliver gives the clerk what the till sold at an earlier time.
func (r *tillRun) deliver(at int64, sold uint64) {
	r.add(at, "clerk", history.Traffic{Kind: history.AppDeliver, Subject: "sales", Stream: "SALES", Digest: sold})
}

func (r *tillRun) loseAck(at int64) {
	r.fault("deliver-twice[clerk]", at, at, at)
	r.add(at, "clerk", history.Traffic{Kind: history.AppAck, Text: history.SaidAck, Fault: "deliver-twice"})
}

func (r *tillRun) accept(at int64, value string) {
	r.Ops = append(r.Ops, history.Op{ID: int64(len(r.Ops) + 1), Kind: history.Call, Target: history.TargetDriven,
		Value: value, Invoke: at * second, Complete: at * second, Outcome: history.OK})
}

// neverSends accepts two requests, of which the till publishes only the second.
func (r *tillRun) neverSends(at, overtaken int64) reports.ClaimResult {
	r.accept(at, "a")
	r.accept(overtaken, "b")
	r.add(overtaken, "till", history.Traffic{Kind: history.AppPublish, Values: []string{"b"}})
	return appMistake("accepted-not-sent", check.Witness{At: at * second, Message: "a"})
}

// exits ends an instance, and returns the failure that counts it.
func (r *tillRun) exits(at int64, instance string) reports.ClaimResult {
	r.add(at, instance, history.Traffic{Kind: history.AppLog, Text: "timeout in <img src=x>"})
	r.add(at, instance, history.Traffic{Kind: history.AppExit, By: history.ByApplication, Text: "exit status 1"})
	return r.measured("app-exits", at)
}

func (r *tillRun) staysDown(instances ...string) reports.ClaimResult {
	return r.measured("app-recovers", 50, instances...)
}

func (r *tillRun) measured(id string, at int64, instances ...string) reports.ClaimResult {
	r.Events = append(r.Events, history.Event{At: at * second, Kind: check.KindMeasured, Name: id, Nodes: instances,
		Data: map[string]any{check.FigureFailed: true}})
	return madeUp(id, check.Measured{Names: []string{id}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}},
		check.CodeOutOfBounds, check.Witness{At: at * second})
}

func madeUp(id string, c check.Checker, code string, evidence ...check.Witness) reports.ClaimResult {
	shown := min(len(evidence), check.MaxWitnesses)
	return reports.ClaimResult{Claim: sample.Positive(id, "", c), Result: check.Result{Verdict: check.Fail, Code: code,
		Witnesses: evidence[:shown], Further: evidence[shown:], Fix: "Mend " + id + "."}}
}

func appMistake(code string, evidence ...check.Witness) reports.ClaimResult {
	return madeUp("app-"+code, check.Application{}, code, evidence...)
}

func seenAt(at int64, instance, stream string) check.Witness {
	return check.Witness{At: at * second, Instance: instance, Stream: stream}
}

func ofMessage(at int64, message string) check.Witness {
	return check.Witness{At: at * second, Instance: "till", Message: message}
}

func manyMessages(n int) (all []check.Witness) {
	for i := range n {
		all = append(all, ofMessage(42, strconv.Itoa(i)))
	}
	return all
}

func salesLost(code string) reports.ClaimResult {
	r := madeUp("stored", check.StreamAccounting{Target: "SALES"}, code, seenAt(30, "", ""))
	r.Result.Suspects = []string{"kill[n1]"}
	return r
}

type results = []reports.ClaimResult

// chains has the order of the failures, with a ">" before each consequence, and the fault of the first.
var chains = map[string]struct {
	order, fault string
	fails        func(r *tillRun) results
}{
	"a script's step after the faults": {"as-wanted", "restart", func(r *tillRun) results {
		failed := r.measured("as-wanted", 500)
		r.Events[len(r.Events)-1].Data[check.FigureStep] = 7.0
		return results{failed}
	}},
	"a stream vanishes": {"stored >gap >publish-lost >stays-silent >exits >recovers", "kill", func(r *tillRun) results {
		return results{appMistake("publish-lost", seenAt(24, "till", "SALES")), r.staysDown("clerk"), r.exits(35, "clerk"),
			appMistake("stays-silent", seenAt(25, "clerk", "SALES")), salesLost(check.CodeStreamGone),
			madeUp("gap", check.Availability{Targets: []string{"SALES"}}, check.CodeGapTooLong, seenAt(20, "", ""))}
	}},
	"a stream begins again": {"stored >stays-silent retry-without-id", "kill", func(*tillRun) results {
		return results{appMistake("retry-without-id", seenAt(41, "till", "SALES")), salesLost(check.CodeStreamReset),
			appMistake("stays-silent", seenAt(25, "clerk", "SALES"))}
	}},
	"another stream": {"stored publish-lost", "kill", func(*tillRun) results {
		return results{appMistake("publish-lost", seenAt(24, "till", "TIPS")), salesLost(check.CodeStreamGone)}
	}},
	"a loss before that of the stream": {"stored publish-lost", "kill", func(*tillRun) results {
		return results{appMistake("publish-lost", seenAt(10, "till", "SALES"), seenAt(24, "till", "SALES")),
			salesLost(check.CodeStreamGone)}
	}},
	"an exit before the stream was missed": {"stored exits", "kill", func(r *tillRun) results {
		return results{r.exits(21, "till"), salesLost(check.CodeStreamGone)}
	}},
	"a timeout ends it during the next fault": {"exits >publish-lost >recovers", "drop", func(r *tillRun) results {
		r.sell(10, "drop-publish-ack")
		return results{appMistake("publish-lost", seenAt(10, "till", "SALES")), r.staysDown("clerk"), r.exits(22, "till")}
	}},
	"an exit at a publish that was stored": {"publish-lost", "drop-publish[", func(r *tillRun) results {
		r.sell(10, "drop-publish-ack")
		r.exits(12, "till")
		r.fault("drop-publish[till]", 14, 14, 14)
		return results{appMistake("publish-lost", seenAt(14, "till", "SALES"))}
	}},
	"an ordinary exit before the loss": {"publish-lost", "drop-publish[", func(r *tillRun) results {
		r.exits(3, "till")
		r.fault("drop-publish[till]", 5, 5, 5)
		return results{appMistake("publish-lost", seenAt(5, "till", "SALES"))}
	}},
	"other work goes on until the timeout": {"exits", "drop", func(r *tillRun) results {
		r.sell(10, "drop-publish-ack")
		r.sell(21, "")
		return results{r.exits(22, "till")}
	}},
	"an exit that the file allows": {"recovers", "kill", func(r *tillRun) results {
		r.add(21, "till", history.Traffic{Kind: history.AppDisconnect, By: history.ByServer})
		r.exits(42, "till")
		return results{r.staysDown("till")}
	}},
	"a crash at the start": {"exits >recovers", "none", func(r *tillRun) results {
		return results{r.staysDown("clerk"), r.exits(3, "clerk")}
	}},
	"a crash loop from the start": {"exits", "none", func(r *tillRun) results {
		r.exits(3, "clerk")
		r.add(20, "clerk", history.Traffic{Kind: history.AppStart})
		return results{r.exits(22, "clerk")}
	}},
	"a message that it crashes at": {"exits >finishes-nothing", "none", func(r *tillRun) results {
		for at := int64(70); at < 90; at += 2 {
			r.add(at, "clerk", history.Traffic{Kind: history.AppStart})
			r.add(at, "clerk", history.Traffic{Kind: history.AppDeliver})
			r.exits(at+1, "clerk")
		}
		return results{appMistake("finishes-nothing", seenAt(70, "clerk", "SALES")), r.measured("app-exits", 71)}
	}},
	"a crash after it got over the faults": {"exits", "none", func(r *tillRun) results {
		r.sell(45, "")
		return results{r.exits(46, "till")}
	}},
	"an earlier restart": {"retry-without-id exits recovers", "restart", func(r *tillRun) results {
		r.add(4, "till", history.Traffic{Kind: history.AppStart})
		return results{r.exits(3, "till"), r.staysDown("till"), appMistake("retry-without-id", seenAt(41, "till", "SALES"))}
	}},
	"the end of a job": {"recovers", "none", func(r *tillRun) results {
		r.exits(22, "migrate")
		return results{r.staysDown()}
	}},
	"the exit of a stranger": {"publish-lost exits", "restart", func(r *tillRun) results {
		return results{r.exits(3, "mailer"), appMistake("publish-lost", seenAt(41, "till", "SALES"))}
	}},
	"it gives up": {"never-reconnected >stays-silent >effect-missing slow-consumer", "kill", func(*tillRun) results {
		return results{appMistake("effect-missing", seenAt(42, "", "SALES")), appMistake("slow-consumer", seenAt(5, "", "")),
			appMistake("stays-silent", seenAt(25, "clerk", "SALES")), appMistake("never-reconnected", seenAt(21, "clerk", ""))}
	}},
	"one message": {"publish-lost >effect-missing", "drop", func(*tillRun) results {
		return results{appMistake("effect-missing", ofMessage(10, "a")), appMistake("publish-lost", ofMessage(10, "a"))}
	}},
	"one more message": {"publish-lost effect-missing", "drop", func(*tillRun) results {
		return results{appMistake("effect-missing", ofMessage(11, "a"), ofMessage(21, "b")),
			appMistake("publish-lost", ofMessage(10, "a"))}
	}},
	"a server panics": {"panic >gap", "kill", func(*tillRun) results {
		return results{madeUp("gap", check.Availability{}, check.CodeGapTooLong, seenAt(40, "", "")),
			madeUp("panic", check.Exits{}, check.CodePanicked, seenAt(24, "", ""))}
	}},
	"a command at the end": {"verify-failed", "none", func(*tillRun) results {
		return results{appMistake("verify-failed", seenAt(45, "", ""))}
	}},
	"the final read": {"stored", "none", func(r *tillRun) results {
		r.Drains = []history.Drain{{At: 45 * second}}
		return results{madeUp("stored", check.StreamAccounting{}, check.CodeNeverSent, seenAt(45, "", ""))}
	}},
	"long after the faults": {"publish-lost", "none", func(*tillRun) results {
		return results{appMistake("publish-lost", seenAt(60, "till", "SALES"))}
	}},

	"the same messages in another order": {"publish-lost >effect-missing", "restart", func(*tillRun) results {
		lost, missing := manyMessages(20_000), manyMessages(20_000)
		slices.Reverse(missing)
		return results{appMistake("effect-missing", missing...), appMistake("publish-lost", lost...)}
	}},
	"one more message beyond the witnesses": {"publish-lost effect-missing", "restart", func(*tillRun) results {
		missing := manyMessages(20)
		missing[0].At -= second
		return results{appMistake("effect-missing", missing...), appMistake("publish-lost", manyMessages(19)...)}
	}},

	"a fault on another instance": {"stays-silent", "none", func(*tillRun) results {
		return results{appMistake("stays-silent", seenAt(11, "clerk", "SALES"))}
	}},
	"a server's fault before that on another instance": {"stays-silent", "kill", func(r *tillRun) results {
		r.fault("cut-app[till]", 24, 25, 26)
		return results{appMistake("stays-silent", seenAt(27, "clerk", "SALES"))}
	}},
	"a worker is killed while a server is down": {"message-skipped", "kill-app[clerk]", func(r *tillRun) results {
		r.fault("kill-app[clerk]", 22, 23, 24)
		return results{appMistake("message-skipped", seenAt(22, "clerk", "SALES"))}
	}},
	"a fault on an instance before a panic": {"panic", "none", func(*tillRun) results {
		return results{madeUp("panic", check.Exits{}, check.CodePanicked, seenAt(11, "", ""))}
	}},
	"an exit after a fault on another instance": {"exits", "none", func(r *tillRun) results {
		r.sell(10, "drop-publish-ack")
		r.deliver(10, 10)
		return results{r.exits(11, "clerk")}
	}},
	"an exit at the copy that such a fault made": {"exits", "drop", func(r *tillRun) results {
		r.sell(10, "drop-publish-ack")
		r.deliver(10, 10)
		r.deliver(12, 10)
		return results{r.exits(12, "clerk")}
	}},
	"an exit at a lost ack": {"exits", "deliver-twice", func(r *tillRun) results {
		r.loseAck(8)
		r.deliver(11, 11)
		return results{r.exits(12, "clerk")}
	}},
	"an exit after it got over a lost ack": {"exits", "none", func(r *tillRun) results {
		r.loseAck(8)
		r.add(9, "clerk", history.Traffic{Kind: history.AppAck, Text: history.SaidAck})
		return results{r.exits(12, "clerk")}
	}},
	"the subscriber was away": {"effect-missing", "cut-app[clerk]", func(r *tillRun) results {
		r.fault("cut-app[clerk]", 60, 61, 65)
		r.add(62, "till", history.Traffic{Kind: history.AppPublish, Subject: "sales", Values: []string{"a"}})
		return results{appMistake("effect-missing", ofMessage(62, "a"))}
	}},
	"the database was away": {"effect-missing", "cut-app[db]", func(r *tillRun) results {
		r.add(1, "db", history.Traffic{Kind: history.AppStart})
		r.fault("cut-app[db]", 60, 61, 65)
		r.add(62, "till", history.Traffic{Kind: history.AppDeliver, Stream: "SALES", Values: []string{"a"}})
		return results{appMistake("effect-missing", ofMessage(62, "a"))}
	}},
	"another instance had the message before": {"effect-repeated", "kill-app[clerk]", func(r *tillRun) results {
		r.fault("kill-app[clerk]", 60, 61, 62)
		r.add(59, "clerk", history.Traffic{Kind: history.AppDeliver, Values: []string{"a"}})
		r.add(63, "till", history.Traffic{Kind: history.AppDeliver, Values: []string{"a"}})
		return results{appMistake("effect-repeated", ofMessage(63, "a"))}
	}},
	"a request waits in an outbox": {"accepted-not-sent", "drop", func(r *tillRun) results {
		r.loseAck(6)
		return results{r.neverSends(7, 11)}
	}},
	"a request was overtaken before the fault": {"accepted-not-sent", "none", func(r *tillRun) results {
		r.loseAck(6)
		return results{r.neverSends(7, 9)}
	}},
}

func TestAWarningLeadsOnlyTheHarmThatItSuggests(t *testing.T) {
	reset, unsure := salesLost(check.CodeStreamReset), appMistake("publish-not-repeated", ofMessage(21, "a"))
	skips := func(stream string, at int64) reports.ClaimResult {
		return madeUp("read", check.ConsumerDelivery{Target: stream}, check.CodeNotDelivered, seenAt(at, "", ""))
	}
	gap := madeUp("gap", check.Availability{Targets: []string{"SALES"}}, check.CodeGapTooLong, seenAt(40, "", ""))
	for name, c := range map[string]struct {
		warning, failure reports.ClaimResult
		leads            bool
	}{
		"skipped after a reset":   {reset, skips("SALES", 41), true},
		"skipped before it":       {reset, skips("SALES", 5), false},
		"skipped elsewhere":       {reset, skips("TIPS", 41), false},
		"a later write gap":       {reset, gap, false},
		"a silent reader":         {reset, appMistake("stays-silent", seenAt(31, "clerk", "SALES")), true},
		"the message is gone":     {unsure, appMistake("effect-missing", ofMessage(21, "a")), true},
		"it was seen later":       {unsure, appMistake("effect-missing", ofMessage(22, "a")), false},
		"another message is gone": {unsure, appMistake("effect-missing", ofMessage(21, "b")), false},
	} {
		w := check.Warning{Code: c.warning.Result.Code, Reason: "Beware.", Fix: "Heed it.",
			Witnesses: c.warning.Result.Witnesses}
		c.warning.Result, c.warning.Satisfied = check.Result{Verdict: check.Pass, Warnings: []check.Warning{w}}, true
		stored, err := json.Marshal(traced(&newTillRun().History, c.failure, c.warning))
		var p reports.Proof
		if err := errors.Join(err, json.Unmarshal(stored, &p)); err != nil {
			t.Fatal(err)
		}
		failure, warning := p.Failures()[0], p.Warnings()[0]
		signs := []bool{strings.HasPrefix(failure.Observed, w.Reason), strings.Contains(p.Why, w.Reason),
			failure.Fix == w.Fix && failure.Fault == warning.Fault, slices.Contains(warning.Consequences, failure.Claim)}
		if slices.Contains(signs, !c.leads) {
			t.Errorf("%s: want that the warning leads: %t, got:\n%+v\n%+v", name, c.leads, failure, warning)
		}
	}
}

func TestCausesAreLinkedBeyondTheWitnesses(t *testing.T) {
	r := newTillRun()
	const orders = 3 * check.MaxWitnesses
	for i := range orders { // the till publishes the last order first
		r.accept(19, strconv.Itoa(i))
		r.add(21, "till", history.Traffic{Kind: history.AppPublish, Subject: "sales", Reply: true, Digest: uint64(100 + i),
			Outcome: history.Failed, Values: []string{strconv.Itoa(orders - 1 - i)}})
	}
	r.add(89, "", history.Traffic{Kind: history.AppEffect, Subject: "ls", Values: []string{"another"}, Count: 1})
	r.add(89, "", history.Traffic{Kind: history.AppVerified, Subject: "ls", Outcome: history.OK})
	judged := func(c check.Application) reports.ClaimResult {
		return reports.ClaimResult{Claim: sample.Positive("app-"+string(c.Aspect), "", c), Result: check.Judge(c, &r.History)}
	}
	p := traced(&r.History, judged(check.Application{Aspect: check.AppEffects, Of: "ls", Expect: "once"}),
		judged(check.Application{Aspect: check.AppPublishes}))
	if d := p.Failures(); len(d) != 2 || d[1].Follows != "app-publishes" || len(d[0].Evidence) != check.MaxWitnesses {
		t.Errorf("got %+v\n%s", d, p.Why)
	}
}

func TestTheCauseOfTheGravestHarmLeads(t *testing.T) {
	for name, c := range chains {
		r := newTillRun()
		failed := c.fails(r)
		for range 2 { // the order of the claims does not matter
			slices.Reverse(failed)
			p := traced(&r.History, failed...)
			var order []string
			for _, d := range p.Failures() {
				id := strings.TrimPrefix(d.Claim, "app-")
				if d.Follows != "" {
					id = ">" + id + d.Fault + d.Fix // it has neither
				}
				order = append(order, id)
			}
			got, first := strings.Join(order, " "), p.Failures()[0]
			if got != c.order || !strings.HasPrefix(first.Fault, c.fault) || !strings.HasPrefix(p.Why, first.Claim) {
				t.Errorf("%s: got %q with the fault %q, want %q with %s\n%s", name, got, first.Fault, c.order, c.fault, p.Why)
			}
		}
	}
}

func TestEveryReportLeadsWithTheExit(t *testing.T) {
	r := newTillRun()
	r.sell(10, "drop-publish-ack")
	exits := r.exits(22, "till")
	_, all := sample.Outputs(t, &r.History, sample.Evidence("till", r.staysDown("till").Claim, exits.Claim))
	sample.WantInOrder(t, all, "app-exits", "app-recovers")
	sample.WantNowhere(t, all, `(restart|kill)\[n1\] at`)
	delete(all, "matrix")
	sample.WantInOrder(t, all, "till ended by itself at 22.00 s (exit status 1)", "the ack was lost")
	delete(all, "why")
	sample.WantInOrder(t, all, "drop-publish-ack[till] at +10.000s", "timeout in <img src=x>", "Led to", "retry it")
}

func TestARequestThatWasNeverSentBlamesNoConsumer(t *testing.T) {
	// If the record shows only the deliveries of other requests, this one may have been sent too.
	for seen, blames := range map[history.TrafficKind]bool{history.AppPublish: false, history.AppDeliver: true} {
		r := newTillRun()
		r.accept(7, "a")
		r.accept(8, "b")
		r.add(8, "till", history.Traffic{Kind: seen, Values: []string{"b"}})
		r.add(89, "", history.Traffic{Kind: history.AppEffect, Subject: "ls", Values: []string{"b"}, Count: 1})
		r.add(89, "", history.Traffic{Kind: history.AppVerified, Subject: "ls", Outcome: history.OK})
		got := check.Judge(check.Application{Aspect: check.AppEffects, Of: "ls", Expect: "once"}, &r.History)
		if got.Verdict != check.Fail || strings.Contains(got.Fix, "consumer") != blames {
			t.Errorf("after a %s: %s with the fix %q", seen, got.Verdict, got.Fix)
		}
	}
}

// traced returns the proof of a history with results that no checker has made.
func traced(h *history.History, results ...reports.ClaimResult) reports.Proof {
	p := reports.Proof{Claims: results, Faults: history.Faults(h)}
	p.TraceCauses(h)
	p.Status, p.Why = judge.Conclude(p)
	return p
}
