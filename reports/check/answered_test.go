package check_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// wireRequest returns a request that was sent at a time in milliseconds. Without an answer it times out after 5 s.
func wireRequest(at int64, subject, body string, answers ...history.Message) history.Op {
	op := history.Op{Client: "guest", Kind: history.Sent, Target: "jetstream", Key: subject, Invoke: at * ms,
		Complete: at*ms + ms, Outcome: history.OK,
		Wire: &history.Wire{Message: history.Message{Data: body}, Answers: answers}}
	if len(answers) == 0 {
		return timedOutAfter(5*sec, op)
	}
	return op
}

func timedOutAfter(waited int64, op history.Op) history.Op {
	op.Outcome, op.Err, op.Complete = history.Unknown, "timeout", op.Invoke+waited
	return op
}

func describedAs(config string) history.Message {
	return history.Message{Data: `{"config":{` + config + `}}`}
}

// formedCluster returns the history of a cluster that has converged at its start.
func formedCluster(events []history.Event, ops ...history.Op) history.History {
	formed := history.ConvergedEvent("first start", history.Convergence{OK: true})
	formed.At = ms
	h := history.History{Events: append([]history.Event{formed}, events...), Ops: slices.Clone(ops)}
	for i := range h.Ops {
		h.Ops[i].ID = int64(i + 1)
	}
	return h
}

const (
	pullOfC = "$JS.API.CONSUMER.MSG.NEXT.S.c"
	ackOfC  = "$JS.ACK.S.c.1.1.1.1.0"
)

// scriptedRun has the stream S and its consumer c, with further settings, and then the given requests.
func scriptedRun(stream, consumer string, events []history.Event, ops ...history.Op) history.History {
	return formedCluster(events, append([]history.Op{
		wireRequest(100, "$JS.API.STREAM.CREATE.S", "{}", describedAs(`"subjects":["s.*"]`+stream)),
		wireRequest(200, "$JS.API.CONSUMER.CREATE.S.c", "{}", describedAs(`"ack_policy":"explicit"`+consumer)),
	}, ops...)...)
}

func (example) Answered() (check.Checker, history.History) {
	finalStop := []history.Event{history.Exit{Node: "n1", At: 4 * sec}.Event()}
	h := scriptedRun("", "", finalStop, wireRequest(300, "s.a", "x", history.Message{Data: `{"seq":1}`}),
		history.Op{Client: "w", Kind: history.Publish, Target: "S", Invoke: sec, Complete: 3 * sec, Outcome: history.OK})
	h.Pulls = []history.Pull{{Client: "r", Target: "S", Asked: sec, At: 2 * sec}}
	return check.Answered{}, h
}

func TestWhichRequestsNeedAnAnswer(t *testing.T) {
	t.Parallel()
	c, silent := check.Answered{EachRequest: true}, fail(check.CodeNoAnswer)
	run := func(ops ...history.Op) history.History { return scriptedRun("", "", nil, ops...) }
	ofConsumer := func(settings string, ops ...history.Op) history.History {
		return scriptedRun("", settings, nil, ops...)
	}
	var (
		ok        = history.Message{Data: `{"success":true}`}
		delivery  = history.Message{Subject: "s.a", Reply: ackOfC}
		delivered = wireRequest(500, pullOfC, `{"batch":1}`, delivery)
		publish   = wireRequest(1000, "s.a", "x")
		noWait    = wireRequest(1000, pullOfC, `{"batch":1,"no_wait":true}`)
		directGet = wireRequest(1000, "$JS.API.DIRECT.GET.S", `{"seq":1}`)
		ack       = wireRequest(1000, ackOfC, "+ACK")
		latePull  = wireRequest(9000, pullOfC, `{"batch":1,"expires":1000000000}`)
		inBatch   = wireRequest(1000, "s.a", "x")
		traced    = wireRequest(1000, "s.a", "x")
		inDomain  = wireRequest(1000, "$JS.hub.API.STREAM.INFO.S", "")
		elsewhere = wireRequest(1000, "$JS.API.STREAM.INFO.S", "")
	)
	core := wireRequest(500, "s.a", "x", ok)
	core.Wire.Answers = nil
	inBatch.Wire.Header = map[string][]string{"Nats-Batch-Id": {"b"}}
	traced.Wire.Header = map[string][]string{"Nats-Trace-Only": {"true"}}
	elsewhere.Wire.Account = "NO_JETSTREAM"
	denial := history.Refusal{Client: "guest", Call: "publish", Answer: `Permissions Violation for Publish to "s.a"`}
	const expires = `,"inactive_threshold":5000000000`
	runTable(t, []tableCase{
		{"a publish", c, run(publish), silent},
		{"a publish that no stream takes", c, run(wireRequest(1000, "t", "x")), pass},
		{"a publish to a stream without acks", c, scriptedRun(`,"no_ack":true`, "", nil, publish), pass},
		{"a publish within a batch", c, run(inBatch), pass},
		{"a publish that is only traced", c, run(traced), pass},
		{"a publish that may be mapped", check.Answered{EachRequest: true, Mappings: true}, run(publish), pass},
		{"a denied publish", c, scriptedRun("", "", []history.Event{denial.Event()}, publish), pass},
		{"a denied publish after a core one", c, scriptedRun("", "", []history.Event{denial.Event()}, core, publish), pass},
		{"an allowed publish beside a denied one", c, scriptedRun("", "", []history.Event{denial.Event()},
			wireRequest(500, "s.b", "x", ok), publish, wireRequest(7000, "s.b", "x")), silent},
		{"a publish after a step-down of nothing", c, run(wireRequest(900, "$JS.API.STREAM.LEADER.STEPDOWN.T", "",
			history.Message{Data: `{"error":{"code":404}}`}), publish), silent},
		{"a publish after an update", c, run(wireRequest(990, "$JS.API.STREAM.UPDATE.S", "{}",
			describedAs(`"subjects":["s.a"]`)), publish), silent},
		{"a publish after a scale-up", c, run(wireRequest(990, "$JS.API.STREAM.UPDATE.S", `{"num_replicas":3}`,
			describedAs(`"subjects":["s.a"]`)), publish), pass},
		{"a publish during a deletion", c, run(publish, wireRequest(1001, "$JS.API.STREAM.DELETE.S", "", ok)), pass},
		{"a publish after a step-down", c, run(wireRequest(900, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", ok), publish), pass},
		{"a publish after a move", c, run(wireRequest(900, "$JS.API.ACCOUNT.STREAM.MOVE.A.S", "", ok), publish), pass},

		{"an API call", c, run(wireRequest(1000, "$JS.API.STREAM.MSG.DELETE.S", `{"seq":50}`)), silent},
		{"an API call about a stream named MOVED", c, run(wireRequest(1000, "$JS.API.STREAM.INFO.MOVED", "")), silent},
		{"an API call in a domain", c, run(wireRequest(500, "$JS.hub.API.STREAM.NAMES", "", ok), inDomain), silent},
		{"an API call in a domain that may not exist", c, run(inDomain), pass},
		{"a deletion", c, run(wireRequest(1000, "$JS.API.STREAM.DELETE.S", "")), silent},
		{"an unknown API call", c, run(wireRequest(1000, "$JS.API.STREAM.FROB.S", "")), pass},
		{"a malformed API call", c, run(wireRequest(1000, "$JS.API.STREAM.INFO.S.T", "")), pass},
		{"an account without JetStream", c, run(elsewhere), pass},
		{"a list", c, run(wireRequest(1000, "$JS.API.STREAM.LIST", "")), silent},
		{"a list that is still gathered", c, run(timedOutAfter(2*sec, wireRequest(1000, "$JS.API.STREAM.LIST", ""))), pass},
		{"a direct get", c, scriptedRun(`,"allow_direct":true`, "", nil, directGet), silent},
		{"a direct get that is not allowed", c, run(directGet), pass},

		{"a pull with an expiry", c, run(latePull), silent},
		{"a pull without an end", c, run(wireRequest(1000, pullOfC, `{"batch":1}`)), pass},
		{"a pull that has not expired", c, run(wireRequest(1000, pullOfC, `{"batch":1,"expires":9000000000}`)), pass},
		{"a pull with no_wait", c, ofConsumer(`,"max_ack_pending":2`, delivered, noWait), silent},
		{"a half-filled pull", c, run(timedOutAfter(5*sec,
			wireRequest(1000, pullOfC, `{"batch":2,"no_wait":true}`, delivery))), silent},
		{"no_wait at max_ack_pending", c, ofConsumer(`,"max_ack_pending":1`, delivered, noWait), pass},
		{"no_wait during a pause", c, run(wireRequest(500, "$JS.API.CONSUMER.PAUSE.S.c", "{}", ok), noWait), pass},
		{"a pull from a deleted consumer", c, run(wireRequest(500, "$JS.API.CONSUMER.DELETE.S.c", "", ok), latePull), pass},
		{"a pull from a deleted stream", c, run(wireRequest(500, "$JS.API.STREAM.DELETE.S", "", ok), latePull), pass},
		{"a pull from a consumer that replays a pause", c, ofConsumer(`,"replay_policy":"original"`, latePull), pass},
		{"a pull from a consumer that may have expired", c, ofConsumer(expires, latePull), pass},
		{"a pull from a consumer that has not expired", c, ofConsumer(expires, latePull,
			wireRequest(15000, "$JS.API.CONSUMER.INFO.S.c", "", describedAs(expires[1:]))), silent},

		{"an ack", c, run(delivered, ack), silent},
		{"an ack after a reset", c, run(delivered, wireRequest(600, "$JS.API.CONSUMER.RESET.S.c", "", ok),
			wireRequest(3000, "$JS.API.CONSUMER.INFO.S.c", "", describedAs("")), wireRequest(4000, ackOfC, "")), pass},
	})
}

func TestWhenASilenceIsAFailure(t *testing.T) {
	t.Parallel()
	each, patient, silent := check.Answered{EachRequest: true}, check.Answered{}, fail(check.CodeNoAnswer)
	fault := outage(history.StageHealed, nil) // from 10 s on; the cluster has converged at 20 s
	info := func(at, waited int64) history.Op {
		return timedOutAfter(waited*ms, wireRequest(at, "$JS.API.STREAM.INFO.S", ""))
	}
	stalled := func(from, to int64) []history.Event {
		return history.Stalls{CPU: [][2]int64{{from * ms, to * ms}}}.Events()
	}
	// publishes has a publish in each of 40 seconds. Those from first to last time out after 2 s.
	publishes := func(events []history.Event, first, last int64) history.History {
		var ops []history.Op
		for s := int64(1); s <= 40; s++ {
			op := history.Op{Client: "w", Kind: history.Publish, Target: "S", Value: strconv.FormatInt(s, 10),
				Invoke: s * sec, Complete: s*sec + ms, Outcome: history.OK}
			if first <= s && s <= last {
				op = timedOutAfter(2*sec, op)
			}
			ops = append(ops, op)
		}
		return formedCluster(events, ops...)
	}
	pulls := func(noWait bool) history.History {
		h := formedCluster(nil)
		for s := int64(1); s <= 8; s++ {
			h.Pulls = append(h.Pulls, history.Pull{Client: "r", Target: "S", NoWait: noWait, Asked: s * sec,
				At: s*sec + 800*ms, TimedOut: s > 1})
		}
		return h
	}
	disconnected := func(events []history.Event, why string, from, to int64) history.History {
		h := formedCluster(events, wireRequest(40000, "s", "", history.Message{}))
		h.Conns = []history.Conn{{Client: "w", At: from * sec, State: "disconnected", Err: why},
			{Client: "w", At: to * sec, State: "reconnected"}}
		return h
	}
	slowed := check.Answered{EachRequest: true, Slowed: check.SlowedPhase{Mark: "slow", Seconds: 5}}
	markAt5 := []history.Event{{At: 5 * sec, Kind: "mark", Name: "slow"}}
	const stale = "nats: stale connection"
	runTable(t, []tableCase{
		{"during a fault", each, formedCluster(fault, info(11000, 5000)), pass},
		{"during the recovery", each, formedCluster(fault, info(24900, 5000)), pass},
		{"after the recovery", each, formedCluster(fault, info(25100, 5000)), silent},
		{"without a recovery", each, formedCluster(fault[:2], info(90000, 5000)), pass},
		{"during the warm-up", check.Answered{EachRequest: true, WarmUpSeconds: 2}, formedCluster(nil, info(1900, 5000)),
			pass},
		{"while the nodes are slowed down", slowed, formedCluster(markAt5, info(9000, 5000)), pass},
		{"before the nodes are slowed down", slowed, formedCluster(markAt5, info(1000, 2000)), silent},
		{"in a stall", each, formedCluster(stalled(1000, 4000), info(1000, 5000)), open(check.CodeStalled)},
		{"in a short stall", each, formedCluster(stalled(1000, 2000), info(1000, 5000)), silent},

		{"a short timeout in a script", each, formedCluster(nil, info(1000, 500)), silent},

		{"publishes for 4 s", each, publishes(nil, 5, 7), pass},
		{"publishes for 5 s", each, publishes(nil, 5, 8), silent},
		{"publishes during a fault", each, publishes(fault, 9, 25), pass},
		{"publishes that a step may have turned off", each, publishes(fault, 9, 40), pass},
		{"publishes until the end", each, publishes(fault, 30, 40), silent},
		{"pulls", each, pulls(false), silent},
		{"pulls with no_wait", each, pulls(true), pass},

		{"pings in a script", each, disconnected(nil, stale, 5, 5), silent},
		{"pings with a failover", patient, disconnected(nil, stale, 5, 5), pass},
		{"pings of a cluster that hangs", patient, disconnected(nil, stale, 5, 15), silent},
		{"pings during a fault", each, disconnected(fault, stale, 12, 30), pass},
		{"pings after the last operation", each, disconnected(nil, stale, 41, 50), pass},
		{"a connection that the server closed", each, disconnected(nil, "EOF", 5, 15), pass},
	})
}
