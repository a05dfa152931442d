package explore

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const behind = "BUS/LIMITED: the replica on n2 lacks old messages that n1 still has (n1 has 6 messages in 4..9)"

// limitChanged is a run with the symptom of the known bug limit-change.
func limitChanged(t *testing.T, version, workload string) Result {
	t.Helper()
	e := history.ConvergedEvent("after the faults", history.Convergence{Seconds: 60, Why: behind,
		Unmet: "lacks-old", Stream: "BUS/LIMITED"})
	e.At = int64(time.Minute)
	ev := converges
	ev.Build = reports.Build{Kind: "nats-server", Version: version}
	const at = "\n[3] 2030/01/01 00:00:11.952202 [WRN] "
	logs := nodeLogs{simulation.Epoch, map[string]string{"n1": at + "lags 1" + at + "gap" + at + "lags 2", "n2": ""}}
	r := Result{Run: Run{Start: Start{Workloads: []string{workload}}, Reseeds: []Reseed{{}}}}
	if err := r.judgeRecord(ev, &history.History{Events: []history.Event{e}}, logs); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestAFindingExplainsItself(t *testing.T) {
	r := limitChanged(t, "v2.15.3", "publish")
	f := Setup{Target: Target{Build: "/src/nats-server"}}.Finding(r, r.Failed[0])
	if want := "The cluster must recover, but had not after 60 s (after the faults): " + behind + "."; f.Detail != want {
		t.Errorf("the detail is %q", f.Detail)
	}
	if !reflect.DeepEqual(f.Errors, []string{"n1: gap", "n1: lags 2"}) || f.Server != "nats-server@v2.15.3" {
		t.Errorf("the errors of %s are %q", f.Server, f.Errors)
	}
	if text := strings.Join(f.Explanation(), "\n"); !strings.Contains(text, "all nodes become ready") ||
		!strings.HasSuffix(text, "n1: lags 2") || strings.Contains(text, "gap") {
		t.Errorf("the explanation is:\n%s", text)
	}
}

// The runs have one cause, and only two of them show the known bug.
func TestAKnownBugHidesNoOther(t *testing.T) {
	forgotten := limitChanged(t, "v2.15.3", "limits")
	forgotten.clearKnownBugs()
	dir, s := t.TempDir(), Summary{Shard: 1, Shards: 1}
	for i, r := range []Result{limitChanged(t, "v2.15.3", "limits"), limitChanged(t, "v2.15.4-dev", "limits"),
		limitChanged(t, "v2.15.3", "publish"), limitChanged(t, "v2.12.1", "limits"), forgotten} {
		for _, failure := range s.Count(r) {
			f := Setup{}.Finding(r, failure)
			file, err := f.Save(dir)
			if err != nil {
				t.Fatal(err)
			}
			s.Saved(f, file)
		}
		if (s.Findings() == 0) != (i < 2) {
			t.Fatalf("after run %d: %#v", i, s)
		}
	}
	if err := s.Write(dir); err != nil {
		t.Fatal(err)
	}
	whole, found, err := Merge([]string{dir})
	if err != nil || len(found) != 2 || len(whole.Known) != 1 || whole.Known[0].Runs != 2 || whole.Causes[0].Runs != 3 ||
		s.Known[0].File != filepath.Base(FindingFile(dir, "known-limit-change")) {
		t.Errorf("%#v is merged into %#v, with %d findings (%v)", s, whole, len(found), err)
	}
}

func TestViolationsOfTheModelLoseTheirParticulars(t *testing.T) {
	var r Result
	acked := &check.About{Facts: []string{"acked"}}
	r.fail("model-allows", "lost", violations(check.Result{Witnesses: []check.Witness{
		{Text: "Stream S1 [R3, file, max_msgs] lost sequence 17 on s1.a.b, which it had acknowledged.", About: acked},
		{Text: "Stream S12 [R1, memory] lost sequence 2, 3 and 5 on s12.x, which it had acknowledged.", About: acked},
		{Text: "Stream S1 [R3, file] lost its consumer C2 [pull] after 1.5s."},
	}})...)
	var got []string
	for _, f := range r.Failed {
		got = append(got, r.Cause(f))
	}
	want := []string{"Stream N lost sequence N on N, which it had acknowledged", "Stream N lost its consumer N after N"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the causes are %q", got)
	}
}

func TestAFailedProbeCountsOnlyWhileItFails(t *testing.T) {
	const at = "\n[3] 2030/01/01 00:00:11.000000 [WRN] "
	logs := nodeLogs{simulation.Epoch, map[string]string{"n1": at + "gap" + at + "Healthcheck failed: behind"}}
	for until, want := range map[time.Duration]int{10 * time.Second: 0, 12 * time.Second: 2, time.Minute: 1, 0: 1} {
		if got := logs.recent(int64(until)); len(got) != want {
			t.Errorf("until %v: %q", until, got)
		}
	}
}

func TestANodeThatIsNotReadySaysWhy(t *testing.T) {
	const log = "[3] 2030/01/01 00:00:59.000000 [WRN] Healthcheck failed: no S1"
	r := stalled(t, notReady, log, "n2", "n3")
	if got := r.Failed[0].Detail; !strings.HasSuffix(got, "are ready, and n1 says: Healthcheck failed: no S1.") {
		t.Errorf("the detail is %q", got)
	}
}

func TestAKnownBugExplainsOnlyTheStreamThatItDamaged(t *testing.T) {
	const mirror = "R3, file, mirror"
	r := Result{build: "nats-server@v2.15.3",
		streamOptions: map[string]string{"C1": mirror, "S1": "R3, file"}}
	r.fail("model-allows", "wrong-state",
		symptom{detail: "Stream C1 [" + mirror + "] counts 2 messages.", identity: Identity{Facts: "a"}},
		symptom{detail: "Consumer C1 [ack_none] of stream S1 [R3, file] counts 2 messages.", identity: Identity{Facts: "b"}})
	r.fail("assertions-hold", check.CodeAssertion, symptom{detail: `{"err":"last sequence mismatch","stream":"C1"}`})
	var got []string
	for _, f := range r.Failed {
		got = append(got, r.Known(f))
	}
	if !reflect.DeepEqual(got, []string{"mirror-start", "", "mirror-start"}) {
		t.Errorf("%q are known as %q", r.Failed, got)
	}
}

func TestABrokenStreamIsOneFinding(t *testing.T) {
	r := Result{streamOptions: map[string]string{"S1": "R1, file", "S2": "R1, file"}}
	r.fail("model-allows", "acked-missing", symptom{detail: "Stream S1 lost a message."})
	r.fail("model-allows", "wrong-state", symptom{detail: "Stream S1 counts 2."}, symptom{detail: "Stream S2 counts 2."})
	if len(r.Failed) != 2 || r.Failed[0].Code != "acked-missing" || !strings.HasPrefix(r.Failed[1].Detail, "Stream S2") {
		t.Errorf("got %q", r.Failed)
	}
}

// The signature of ack-disk-full matches "1 nodes", although users read "1 node".
func TestSignaturesKeepTheirSpellingOfOneNode(t *testing.T) {
	f := Finding{Target: Target{Nodes: 1}}
	if printed, matched := f.Circumstances()[0], f.Marks().Features[0]; printed != "1 node" || matched != "1 nodes" {
		t.Errorf("users read %q, and signatures see %q", printed, matched)
	}
}
