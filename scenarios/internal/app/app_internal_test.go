package app

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const appBound = 30 * time.Second // far more than a shell needs

// judged is what a run says about an application.
type judged struct {
	log, unexamined string
	results         map[string]check.Result // by claim
}

func one(s Spec) *Runner {
	s.Name = DefaultName
	return Config{Specs: []Spec{s}}.NewRunner()
}

func setUp(t *testing.T, a *Runner, c cluster.Cluster) *workload.Env {
	t.Helper()
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	rec.Mark("faults")
	e := &workload.Env{Cluster: c, Recorder: rec, LogDir: t.TempDir()}
	if err := a.Setup(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	return e
}

func judge(t *testing.T, a *Runner, e *workload.Env, checks Checks) judged {
	t.Helper()
	e.Recorder.Mark("faults-end")
	j := judged{results: map[string]check.Result{}}
	e.Recorder.Last(func(h *history.History) {
		r := &engine.Run{Rec: history.Recorded(h)}
		claims := Config{Specs: a.Specs, Checks: checks}.Claims(r, engine.Window("faults", "faults-end"))
		for _, claim := range load.NumberDuplicateIDs(claims) {
			var err error
			if j.results[claim.ID], err = claim.Spec.Run(h); err != nil {
				t.Error(err)
			}
		}
		j.unexamined = strings.Join(r.Unexamined(), "\n")
	})
	log, err := os.ReadFile(filepath.Join(e.LogDir, "application.log"))
	if err != nil {
		t.Fatal(err)
	}
	j.log = string(log)
	return j
}

// unconnected are the checks of an application that needs no cluster.
var unconnected = Checks{Start: CheckDisabled, Recovery: CheckDisabled}

// runApp runs an application until done holds.
func runApp(t *testing.T, a *Runner, done func(*history.History) bool) judged {
	t.Helper()
	c, err := (&enginetest.Backend{T: t}).NewCluster(t.Context(), cluster.Spec{})
	if err != nil {
		t.Fatal(err)
	}
	e := setUp(t, a, c)
	ctx, stop := context.WithTimeout(t.Context(), appBound)
	defer stop()
	ended := make(chan error)
	go func() { ended <- a.Run(ctx, e) }()
	for holds := false; !holds && await.Sleep(ctx, 10*time.Millisecond); {
		e.Recorder.Last(func(h *history.History) { holds = done(h) })
	}
	if ctx.Err() != nil {
		t.Error("the application did not do what was expected")
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	return judge(t, a, e, unconnected)
}

func want(t *testing.T, results map[string]check.Result, verdicts map[string]check.Verdict) {
	t.Helper()
	if len(results) != len(verdicts) {
		t.Errorf("%d claims, want %d: %v", len(results), len(verdicts), results)
	}
	for id, v := range verdicts {
		if results[id].Verdict != v {
			t.Errorf("%s: %v, want %v: %s", id, results[id].Verdict, v, results[id].Reason)
		}
	}
}

func TestApplicationReports(t *testing.T) {
	health := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer health.Close()
	j := runApp(t, one(Spec{Health: health.URL, Env: map[string]string{"ORDER": "17"}, Run: `
		echo "connecting to $NATS_URL"
		echo '{"op": "store order", "ok": true}'
		echo '{"op": "store order", "ok": false, "why": "timeout"}'
		echo '{"claim": "one invoice for each order", "ok": true}'
		echo '{"claim": "no order is lost", "ok": false, "why": "order '$ORDER'"}'
		sleep 1000`}),
		func(h *history.History) bool { return len(h.Ops) >= 3 && len(h.Events) >= 3 })
	output, results := j.log, j.results
	if strings.Count(output, "://127.0.0.1:") != 3 && strings.Count(output, ",") < 2 {
		t.Errorf("NATS_URL does not list three nodes: %s", output)
	}
	want(t, results, map[string]check.Verdict{"app-exits": check.Pass, "app-serves": check.Pass, "app-healthy": check.Pass,
		"app-claim": check.Pass, "app-claim-2": check.Fail, "app-works": check.Pass})
	if why := results["app-claim-2"].Reason; !strings.Contains(why, "order 17") {
		t.Errorf("the reason is %q, without the application's", why)
	}
}

// TestApplicationFails: it is started again, and what it leaves behind ends with it.
func TestApplicationFails(t *testing.T) {
	results := runApp(t, one(Spec{Run: `sleep 1000 & echo "no such table" >&2; exit 3`}),
		func(h *history.History) bool {
			starts := 0
			for _, x := range h.Traffic {
				if x.Kind == history.AppStart {
					starts++
				}
			}
			return starts == 2
		}).results
	want(t, results, map[string]check.Verdict{"app-exits": check.Fail, "app-works": check.Inconclusive})
	if why := results["app-exits"].Reason; !strings.Contains(why, "exit status 3: no such table") {
		t.Errorf("the reason is %q, without the application's last words", why)
	}
}

func hasOps(h *history.History) bool { return len(h.Ops) > 0 }

// TestLastClaim: the script prints it some time after SIGTERM, however the command line starts it.
func TestLastClaim(t *testing.T) {
	const script = `trap 'sleep 0.2; printf "{\"claim\": \"last\", \"ok\": false}" >&9; exit 1' TERM
		echo '{"op": "start", "ok": true}' >&9
		while :; do sleep 0.05; done`
	for _, run := range []string{"sh t.sh 9>&1", "exec sh t.sh 9>&1", "cd . && sh t.sh 9>&2; sleep 1000",
		"sh t.sh 9>&1 & wait"} {
		t.Run(run, func(t *testing.T) {
			a := one(Spec{Run: run, Dir: t.TempDir()})
			if err := os.WriteFile(filepath.Join(a.Specs[0].Dir, "t.sh"), []byte(script), 0o600); err != nil {
				t.Fatal(err)
			}
			j := runApp(t, a, hasOps)
			if j.results["app-claim"].Verdict != check.Fail || strings.Contains(j.unexamined, "killed") {
				t.Errorf("%v\n%s\n%s", j.results, j.unexamined, j.log)
			}
		})
	}
}

func TestKilledApplicationIsNamed(t *testing.T) {
	a := one(Spec{Run: `trap '' TERM; echo '{"op": "start", "ok": true}'; sleep 1000`})
	a.stopGrace = time.Millisecond
	j := runApp(t, a, hasOps)
	if !strings.Contains(j.unexamined, "was killed") {
		t.Errorf("not examined: %s", j.unexamined)
	}
}

func TestPipeIsNamed(t *testing.T) {
	for run, named := range map[string]bool{"./t.sh | tee log": true, "./t.sh || true": false} {
		a := one(Spec{Run: run})
		if j := judge(t, a, setUp(t, a, oneNode{}), unconnected); strings.Contains(j.unexamined, "'|'") != named {
			t.Errorf("%s: not examined: %s", run, j.unexamined)
		}
	}
}

func TestNoClaimIsDropped(t *testing.T) {
	const bad, good = `{"claim": "a", "ok": false}`, `{"claim": "a", "ok": true}`
	long := strings.Repeat("x", 3*maxLine)
	for name, c := range map[string]struct {
		printed, fails, reason, named string // fails is the only claim that does
	}{
		"holds":            {printed: good + "\n" + `{"claim": "b", "ok": 1}`},
		"object as why":    {`{"claim": "a", "ok": false, "why": {"order": 17}}`, "app-claim", `{"order": 17}`, ""},
		"number as ok":     {`{"claim": "a", "ok": 0}`, "app-claim", "", ""},
		"indented":         {" \t" + bad + "\n", "app-claim", "", ""},
		"BOM and CRLF":     {"\ufeff" + bad + "\r\n", "app-claim", "", ""},
		"from a logger":    {"12:00:01 INFO " + bad + " done\n", "app-claim", "", ""},
		"two on a line":    {good + bad, "app-claim", "", ""},
		"ok twice":         {`{"claim": "a", "ok": false, "ok": true}`, "app-claim", "", ""},
		"later pass":       {bad + "\n" + good, "app-claim", "", ""},
		"after many":       {strings.Repeat(good+"\n", 2*maxNames) + bad, "app-claim", "", ""},
		"longer name":      {good + "\n" + `{"claim": "ab", "ok": false}`, "app-claim-2", "", ""},
		"after long line":  {long + "\n" + bad, "app-claim", "", "was cut"},
		"end of long line": {long + bad, "app-claim", "", "was cut"},
		"in long line":     {long + bad + long, "app-readable", "too long", "was cut"},
		"broken":           {`{"claim": "a", "ok": fal`, "app-readable", `"ok": fal`, ""},
		"unclear":          {`{"claim": "a", "ok": "maybe"}`, "app-readable", "maybe", ""},
		"Python":           {`{'claim': 'a', 'ok': False}`, "app-readable", "False", ""},
		"without quotes":   {`{claim: a, ok: false}`, "app-readable", "", ""},
		"several lines":    {"{\n  \"claim\": \"a\",\n  \"ok\": false\n}\n", "app-readable", "one line", ""},
		"nested":           {`{"result": ` + bad + "}", "app-readable", "", ""},
		"log entry":        {printed: `{"msg": "paid", "data": {"claim": 17}}`, named: "mentions a claim"},
		"broken operation": {printed: `{"op": "a", "ok": fal`, named: "looks like an operation"},
	} {
		for _, stderr := range []bool{false, true} {
			a := one(Spec{})
			e := setUp(t, a, oneNode{})
			if err := a.instances[0].out.read(strings.NewReader(c.printed), stderr); err != nil {
				t.Fatal(err)
			}
			j, fails := judge(t, a, e, unconnected), ""
			for id, r := range j.results {
				if r.Verdict == check.Fail {
					fails += id
				}
			}
			if fails != c.fails || !strings.Contains(j.results[fails].Reason, c.reason) ||
				!strings.Contains(j.unexamined, c.named) || len(j.log) > 2*maxLine {
				t.Errorf("%s, stderr %t: %q fails (%s), want %q; %d bytes of log; not examined: %s", name, stderr, fails,
					j.results[fails].Reason, c.fails, len(j.log), j.unexamined)
			}
		}
	}
}

func TestManyOperations(t *testing.T) {
	a := one(Spec{})
	e := setUp(t, a, oneNode{})
	const more = 1000
	a.instances[0].out.calls = maxCalls
	a.instances[0].out.lastCall[true] = time.Now().Add(time.Hour)
	printed := strings.Repeat(`{"op": "a", "ok": true}`+"\n", more) + `{"op": "a", "ok": false}`
	if err := a.instances[0].out.read(strings.NewReader(printed), false); err != nil {
		t.Fatal(err)
	}
	ops, ok := e.Recorder.Counts()
	if j := judge(t, a, e, unconnected); ops != 1 || ok != 0 || !strings.Contains(j.unexamined, "more than 100000") {
		t.Errorf("%d operations, %d successes; not examined: %s", ops, ok, j.unexamined)
	}
}
