// Package sample makes the histories, claims and bundles that the tests of several packages below reports share.
// Only tests import it.
package sample

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/judge"
)

// T is the part of testing.TB that this package needs.
type T interface {
	Helper()
	Fatal(args ...any)
	Errorf(format string, args ...any)
	TempDir() string
}

func must(t T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const second = int64(time.Second)

// History is a run of 90 s with five kills: 300 operations a second, each fault followed by 3
// s without a leader.
func History(seed uint64) *history.History { return BusyHistory(seed, 50) }

// BusyHistory has that many operations a second.
func BusyHistory(seed uint64, rate int64) *history.History {
	rng := rand.New(rand.NewPCG(seed, 1))
	h := &history.History{}
	faultsAt := []int64{12, 27, 42, 57, 72}
	nodes := []string{"n1", "n2", "n3"}
	down := func(at int64) (int, bool) {
		for i, f := range faultsAt {
			if at > f*second && at < (f+8)*second {
				return i, true
			}
		}
		return 0, false
	}
	h.Events = append(h.Events,
		history.Event{At: 1, Kind: "phase", Name: "start all"},
		history.Event{At: 3 * second, Kind: "leader", Name: "meta", Nodes: []string{"n1"}},
		history.ConvergedEvent("first start", history.Convergence{OK: true, Seconds: 4.2, Ready: nodes, Buckets: 6,
			Replicas: 3, Current: true, Identical: true}),
		history.Event{At: 5 * second, Kind: "mark", Name: "steady"})
	h.Events[2].At = 4 * second
	for i, f := range faultsAt {
		n := nodes[i%3]
		name := fmt.Sprintf("kill[%s]#%d", n, i+1)
		ev := func(off float64, st history.Stage, detail string) {
			e := history.Event{At: f*second + int64(off*1e9), Kind: "fault", Name: name, Stage: st, Nodes: []string{n},
				Detail: detail}
			if detail != "" {
				e.Data = map[string]any{"in_force": st == history.StageInForce || st == history.StageStillOn}
			}
			h.Events = append(h.Events, e)
		}
		ev(-0.2, history.StageAbsent, "process 4242 runs")
		ev(0, history.StageDecided, "")
		ev(0.0087, history.StageInForce, "process 4242 is gone, exit by signal 9, port 4222 refuses connections")
		ev(0.1, history.StageOthers, "process 17 of another node runs")
		ev(3, history.StageStillOn, "no process")
		ev(6, history.StageHealing, "")
		ev(8, history.StageHealed, "process 4311 runs, started 1.9 s ago")
		h.Events = append(h.Events, history.Event{At: (f + 3) * second, Kind: "leader", Name: "meta",
			Nodes: []string{nodes[(i+1)%3]}})
	}
	h.Events = append(h.Events, history.Event{At: 85 * second, Kind: "phase", Name: "drain"},
		history.Event{At: 85 * second, Kind: "mark", Name: "drain-begins"},
		history.Event{At: 86 * second, Kind: "mark", Name: "end"})
	sortEvents(h)
	seq := uint64(0)
	for at := 5 * second; at < 85*second; at += second / rate {
		op := history.Op{ID: int64(len(h.Ops) + 1), Client: fmt.Sprintf("pub-%d", rng.IntN(6)),
			Node: nodes[rng.IntN(3)], Kind: history.Publish, Target: "ORDERS", Key: "orders.a", Invoke: at}
		op.Value = fmt.Sprintf("m%d", op.ID)
		took := int64(math.Exp(rng.NormFloat64()*0.5) * 2.5e6)
		i, isDown := down(at)
		since := at - faultsAt[i]*second
		switch {
		case isDown && since < 3*second && rng.IntN(3) == 0:
			op.Outcome, op.Err = history.Failed, "no-responders"
			op.Complete = at + took/4
		case isDown && since < 3*second:
			op.Outcome, op.Err = history.Unknown, "timeout"
			op.Complete = at + 2*second
			if rng.IntN(20) == 0 {
				op.Complete = 0
			}
		default:
			op.Outcome, op.Complete = history.OK, at+took
			seq++
			op.Seq = seq
			h.Items = append(h.Items, history.Item{Target: "ORDERS", Seq: seq, Key: op.Key, Value: op.Value})
		}
		h.Ops = append(h.Ops, op)
	}
	h.Drains = append(h.Drains, history.Drain{Target: "ORDERS", At: 89 * second, Complete: true, Items: len(h.Items),
		First: 1, Last: seq})
	for at := int64(0); at < 88*second; at += second / 10 {
		i, isDown := down(at)
		for k, n := range nodes {
			x := history.Health{Node: n, Probe: "ready", At: at + 1, Took: second / 1000, Code: 200, Reason: "ok"}
			live := history.Health{Node: n, Probe: "live", At: at + 1, Took: second / 1000, Code: 200, Reason: "ok"}
			switch since := at - faultsAt[i]*second; {
			case at < 4*second:
				x.Code, x.Reason = 503, "no quorum: 1 of 3 peers seen"
			case isDown && i%3 == k && since < 6*second:
				x.Code, x.Reason = 0, "connection refused"
				live.Code, live.Reason = 0, "connection refused"
			case isDown && i%3 == k:
				x.Code, x.Reason = 503, "bucket UNIBUS_users: this replica is not current"
			case isDown && since < 3*second:
				x.Code, x.Reason = 503, "no meta leader"
			}
			h.Health = append(h.Health, x, live)
		}
	}
	return h
}

func sortEvents(h *history.History) {
	slices.SortStableFunc(h.Events, func(a, b history.Event) int { return int((a.At - b.At) / 1000) })
}

// Evidence is the evidence of a run of one scenario with these claims.
func Evidence(scenario string, claims ...reports.Claim) reports.Evidence {
	return reports.Evidence{
		Plan: reports.Plan{Run: "r20260102", Scenarios: []string{scenario}}, Scenario: scenario, Family: scenario,
		Doc:  "kill the stream's leader, the meta leader and a follower under load, five times",
		Seed: 7, Command: "make chaos SCENARIO=" + scenario + " SEED=7",
		Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Seconds: 91.25,
		Build:   reports.Build{Kind: "membershipd", Version: "v0.1.0", Digest: DigestA},
		Harness: reports.Build{Kind: "chaos", Version: "v0.1.0", Digest: DigestB},
		Env: reports.Environment{Backend: "docker", Engine: "20.10.24", OS: "linux", Kernel: "6.18.0",
			Arch: "amd64", CPUs: 2, Go: "go1.26.0", Clusters: 1,
			Images: map[string]string{"membershipd": "sha256:1234", "faultd": "sha256:5678"}},
		Claims: claims,
	}
}

// Digests of the build under test and of the harness.
const (
	DigestA = "sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
	DigestB = "sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
)

// Positive returns a claim that must pass.
func Positive(id, text string, c check.Checker) reports.Claim {
	return reports.Claim{ID: id, Text: text, Spec: check.Of(c), Expect: check.Pass}
}

// Negative returns a negative control, which must fail with code.
func Negative(id, text, code string, c check.Checker) reports.Claim {
	return reports.Claim{ID: id, Text: text, Spec: check.Of(c), Expect: check.Fail, ExpectCode: code}
}

// GoodClaims pass on History.
func GoodClaims() []reports.Claim {
	return []reports.Claim{
		Positive("stream-intact", "Nothing acked is lost, nothing appears that was not sent.",
			check.StreamAccounting{Target: "ORDERS", MinAcked: 100}),
		Positive("faults-in-force", "Every fault was measured in force and gone again.", check.Faults{Min: 5}),
		Positive("gap", "Writes are never away for longer than 20 s.",
			check.Availability{Window: check.Window{From: "steady", To: "drain-begins"}, MaxGapSeconds: 20}),
		Positive("clients-served", "No client stays stranded.",
			check.ClientGaps{Window: check.Window{From: "steady", To: "end"}}),
		Positive("health-truth", "No node said that it was ready while nobody could write.",
			check.HealthTruth{GraceSeconds: 5, MinSamples: 100}),
		Positive("exercised", "The run did enough to be judged.",
			check.Preconditions{MinOps: 1000, MinBefore: 100, MinDuring: 100, MinAfter: 100,
				Drained: []string{"ORDERS"}}),
		Negative("acks-nothing", "No write is acked. (Must fail.)", "acked-without-quorum", check.NoAck{}),
	}
}

// SmallHistory is a run with few records, for tests that write many bundles.
func SmallHistory() *history.History {
	h := &history.History{}
	for i := int64(1); i <= 60; i++ {
		at := i * second / 10
		h.Ops = append(h.Ops, history.Op{ID: i, Client: "p", Kind: history.Publish, Target: "ORDERS", Key: "a",
			Value: fmt.Sprintf("m%d", i), Invoke: at, Complete: at + 1e6, Outcome: history.OK, Seq: uint64(i)})
		h.Items = append(h.Items, history.Item{Target: "ORDERS", Seq: uint64(i), Key: "a",
			Value: fmt.Sprintf("m%d", i)})
	}
	h.Drains = append(h.Drains, history.Drain{Target: "ORDERS", At: 7 * second, Complete: true, Items: 60, First: 1,
		Last: 60})
	h.Events = append(h.Events, history.Event{At: second, Kind: "mark", Name: "steady"})
	h.Health = append(h.Health, history.Health{Node: "n1", Probe: "ready", At: second, Took: 1, Code: 200,
		Reason: "ok"})
	return h
}

// Intact claims that ORDERS has lost nothing.
func Intact() reports.Claim {
	return Positive("stream-intact", "Nothing acked is lost.", check.StreamAccounting{Target: "ORDERS", MinAcked: 50})
}

// Proof checks a run that is in no bundle.
func Proof(t T, ev reports.Evidence, h *history.History) reports.Proof {
	t.Helper()
	p, err := judge.Run(ev, h)
	must(t, err)
	return p
}
