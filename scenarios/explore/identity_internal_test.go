package explore

import (
	"bytes"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/explore/leak"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// failedWith returns a run in which a claim has the given result. The model's claim has a symptom for each witness.
func failedWith(claim string, res check.Result) Result {
	r := Result{build: "nats-server@v2.15.3", Run: Run{Reseeds: []Reseed{{}}}}
	if claim == "model-allows" {
		r.fail(claim, res.Code, violations(res)...)
	} else {
		r.fail(claim, res.Code, symptoms(res, nodeLogs{})...)
	}
	return r
}

func witnessed(code, text string, about check.About) check.Result {
	return check.Result{Code: code, Reason: text, Witnesses: []check.Witness{{Text: text, About: &about}}}
}

// savedFinding returns the finding of the run's first failure, as it comes back from its file.
func savedFinding(t *testing.T, r Result) Finding {
	t.Helper()
	file := filepath.Join(t.TempDir(), "finding.json")
	if err := (Setup{}).Finding(r, r.Failed[0]).Write(file); err != nil {
		t.Fatal(err)
	}
	return must(ReadFinding(file))(t)
}

func TestRewordingASentenceKeepsTheIdentity(t *testing.T) {
	const mirror = "Stream M [R1, file, discard_new, mirror]"
	shifted := check.About{Facts: []string{"other-message"}}
	damaged := check.About{Object: "BUS/ORDERS", Quote: "block 3"}
	noLeader := func(why string) Result {
		r := stalled(t, history.Convergence{Unmet: "leaderless", Stream: "BUS/ORDERS", Why: why}, "")
		r.Run.Reseeds = []Reseed{{}}
		return r
	}
	for name, c := range map[string]struct {
		before, after Result
		known         string
	}{
		"a checker": {
			before: failedWith("intact", check.Result{Code: check.CodeAckedMissing, Reason: "1 messages are missing."}),
			after:  failedWith("intact", check.Result{Code: check.CodeAckedMissing, Reason: "1 message is lost."})},
		"a witness": {
			before: failedWith("agree", witnessed(check.CodeReplicaDamaged, "n1's replica is damaged", damaged)),
			after:  failedWith("agree", witnessed(check.CodeReplicaDamaged, "the files of n1 are corrupt", damaged))},
		"the model": {known: "mirror-shifted",
			before: failedWith("model-allows", witnessed("copy-differs", mirror+" has another message there.", shifted)),
			after:  failedWith("model-allows", witnessed("copy-differs", mirror+" differs from its origin.", shifted))},
		"a stall": {before: noLeader("its replicas elect no leader"), after: noLeader("nobody leads it")},
	} {
		f := savedFinding(t, c.before)
		if f.Cause == c.after.Cause(c.after.Failed[0]) {
			t.Fatalf("%s: both runs have the sentence %q", name, f.Cause)
		}
		if c.after.Same(f) == nil || c.after.findSimilar(f) == nil || c.after.findSameBug(f) == nil {
			t.Errorf("%s: the reworded run does not reproduce %+v", name, f.Identity)
		}
		if got := c.after.Known(c.after.Failed[0]); got != c.known || f.Known != c.known {
			t.Errorf("%s: the known bug was %q and is %q, want %q", name, f.Known, got, c.known)
		}
		var s Summary
		if s.Count(c.before); len(s.Count(c.after)) > 0 {
			t.Errorf("%s: the reworded failure counts as new", name)
		}
	}
}

func TestDifferentFailuresWithOneSentenceStayDifferent(t *testing.T) {
	const sentence = "Something is wrong."
	var runs []Result
	for _, about := range []check.About{{}, {Facts: []string{"acked"}}, {Facts: []string{"acked", "ttl-never"}},
		{Object: "BUS/A"}, {Object: "BUS/B"}, {Quote: "no space left"}, {Quote: "checksum mismatch"}} {
		runs = append(runs, failedWith("agree", witnessed(check.CodeReplicaDamaged, sentence, about)))
	}
	for _, others := range [][]string{nil, {check.CodeDuplicated}} {
		res := check.Result{Code: check.CodeAckedMissing, Reason: sentence, OtherCodes: others}
		runs = append(runs, failedWith("agree", res))
	}
	var s Summary
	for i, r := range runs {
		f := savedFinding(t, r)
		for j, other := range runs {
			if same := other.Same(f) != nil; same != (i == j) || (other.findSimilar(f) != nil) != same {
				t.Errorf("run %d reproduces the finding of run %d: %t", j, i, same)
			}
		}
		if len(s.Count(r)) != 1 {
			t.Errorf("%+v does not count as new", f.Identity)
		}
	}
}

// If two failures resembled each other, a baseline with the second would make a search set the first aside.
func TestABaselineDoesNotHideAnotherFailure(t *testing.T) {
	stall := func(wait history.Convergence) Result { return stalled(t, wait, "") }
	succeeds := check.Of(check.Measured{Names: []string{""}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})
	failedStep := func(name, detail string) Result {
		return judged(t, reports.Evidence{Claims: []reports.Claim{{ID: "works", Spec: succeeds}}}, nil, history.Event{
			Kind: check.KindMeasured, Name: name, Detail: detail, Data: map[string]any{check.FigureFailed: true}})
	}
	const goroutines = "Without clients and their streams, n1 has 1 more goroutines in server.(*raft).run"
	for _, pair := range [][2]Result{
		{stall(history.Convergence{Unmet: "node-not-ready", Exit: "1: unknown format"}),
			stall(history.Convergence{Unmet: "node-not-ready"})},
		{stall(history.Convergence{Unmet: "node-not-ready", Exit: "1: unknown format"}),
			stall(history.Convergence{Unmet: "node-not-ready", Exit: "1: no space left"})},
		{failedStep("purges: read back", "timeout"), failedStep("work-queue: read back", "timeout")},
		{failedStep(leak.TeardownStepName, goroutines+", 900 MiB more memory."),
			failedStep(leak.TeardownStepName, goroutines+".")},
	} {
		if f := (Setup{}).Finding(pair[0], pair[0].Failed[0]); pair[1].findSimilar(f) != nil {
			t.Errorf("another failure resembles %+v", *f.Identity)
		}
	}
}

// The shrinker removes faults, which lowers the number of cases. That must not change the identity.
func TestIdentityOfAnApplicationIgnoresTheNumberOfCases(t *testing.T) {
	claim := reports.Claim{ID: "app-duplicates", Text: "The application stores no message twice."}
	claim.Spec.Checker = check.Application{}.Name()
	one := appSymptom(claim, check.Result{Reason: "1 message was stored twice."})
	two := appSymptom(claim, check.Result{Reason: "2 messages were stored twice."})
	if one.cause != two.cause || one.identity != two.identity {
		t.Errorf("the symptoms differ: %+v and %+v", one, two)
	}
	for _, stored := range []string{one.cause, "Messages stored twice"} {
		got := identityFromSentences(Finding{Failure: Failure{Claim: claim.ID}, Cause: stored})
		if got == nil || *got != one.identity {
			t.Errorf("the stored cause %q has the identity %+v, want %+v", stored, got, one.identity)
		}
	}
}

func TestStoredSentencesBecomeIdentities(t *testing.T) {
	for file, want := range map[string]*Identity{
		"generated/condition-disk-full": {}, // its sentence has been reworded since
		"scripts/mirror-shifted":        {Facts: "other-message"},
		"scripts/never-expires":         {Facts: "acked ttl-never"},
		"ack-zero":                      nil, // it has no cause
		"purged-return":                 {Facts: check.CodeOverLimit},
	} {
		f := must(ReadFinding("../regress/testdata/" + file + ".json"))(t)
		if !reflect.DeepEqual(f.Identity, want) {
			t.Errorf("%s has the identity %+v, want %+v", file, f.Identity, want)
		}
	}
}

// Each case has the cause that release 0.8.0 stored for a history, which today's checkers judge again.
func TestStoredCausesMatchTodaysFailures(t *testing.T) {
	exit := func(x history.Exit) history.Event { x.Node = "n1"; return x.Event() }
	measured := func(name, detail string) history.Event {
		return history.Event{Kind: check.KindMeasured, Name: name, Detail: detail,
			Data: map[string]any{check.FigureFailed: true}}
	}
	succeeds := check.Measured{Names: []string{""}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}}
	for _, c := range []struct {
		claim   string
		checker check.Checker
		event   history.Event
		cause   string
	}{
		{"assertions-hold", check.Assertions{},
			history.Event{Kind: check.KindAssertion, Name: "Reset clustered state", Nodes: []string{"n2"}, Detail: "at 7"},
			"Reset clustered state on NODE: at N"},
		{"converged", check.Converged{Buckets: -1},
			history.ConvergedEvent("at the end", history.Convergence{Unmet: "replica-missing", Stream: "BUS/A"}),
			"BUS/A: a replica is missing"},
		{"converged", check.Converged{Buckets: -1},
			history.ConvergedEvent("at the end", history.Convergence{Unmet: "node-not-ready", Exit: "1: no disk"}),
			"N of N nodes are ready; NODE has exited with code N: no disk"},
		{"converged", check.Converged{Buckets: -1},
			history.ConvergedEvent("at the end", history.Convergence{Unmet: "bucket-not-ready", Stream: "USERS"}),
			`NODE sees bucket USERS at RN with leader ""`},
		{"jetstream-recovers", succeeds, measured("jetstream: read back", "context deadline exceeded"),
			"jetstream: read back failed: context deadline exceeded"},
		{"no-leak", succeeds, measured("release goroutines and memory",
			"Without clients and their streams, n1 has 3 more goroutines in server.(*raft).run."),
			"Without clients and their streams, NODE has N more goroutines in server.(*raft).run"},
		{"no-unplanned-exit", check.Exits{},
			exit(history.Exit{Code: 2, Panicked: true, Said: "panic: index 7", Frames: "server.f (a.go:1)\nserver.g"}),
			`A server panicked: "panic: index N" in server.f (a.go:1)`},
		{"no-unplanned-exit", check.Exits{}, exit(history.Exit{Code: 1, Said: "no disk"}),
			`A server exited with code 1: "no disk"`},
	} {
		r := judged(t, reports.Evidence{Claims: []reports.Claim{{ID: c.claim, Spec: check.Of(c.checker)}}}, nil, c.event)
		if len(r.Failed) != 1 {
			t.Fatalf("%s: the failures are %+v", c.cause, r.Failed)
		}
		f := Finding{Failure: Failure{Claim: c.claim, Code: r.Failed[0].Code}, Cause: c.cause}
		if f.Identity = identityFromSentences(f); f.Identity == nil || r.Same(f) == nil {
			t.Errorf("%s: it is read as %+v, and is %+v today", c.cause, f.Identity, r.symptoms[r.Failed[0]].identity)
		}
	}
}

// The summary of an earlier release has no identities. Its causes must still find their findings after a merge.
func TestStoredSummaryTakesIdentitiesFromItsFindings(t *testing.T) {
	dir := t.TempDir()
	f := Finding{Failure: Failure{Claim: "converged", Code: check.CodeNotConverged},
		Cause: "BUS/A: a replica is missing", Run: Run{Reseeds: []Reseed{{}}}}
	file := filepath.Base(must(f.Save(dir))(t))
	old := Summary{Shard: 1, Shards: 1, Causes: []Cause{{Name: f.Name(), Text: f.Cause, Runs: 2, File: file}}}
	if err := old.Write(dir); err != nil {
		t.Fatal(err)
	}
	whole, found, err := Merge([]string{dir})
	if err != nil || len(found) != 1 {
		t.Fatalf("got the findings %+v (%v)", found, err)
	}
	whole.Saved(found[0], "merged.json")
	if got := whole.Files(""); !slices.Equal(got, []string{"merged.json"}) {
		t.Errorf("the merged summary has the files %q", got)
	}
}

// A proof has no identities, so a run on another backend is compared with a script's finding through its history.
func TestARunShowsOnlyAFindingWithItsIdentity(t *testing.T) {
	var recorded bytes.Buffer
	recorder := must(history.NewRecorder(&recorded))(t)
	recorder.Event(history.Event{Kind: check.KindAssertion, Name: "log lost", Nodes: []string{"n1"}})
	if err := recorder.Close(); err != nil {
		t.Fatal(err)
	}
	files := fstest.MapFS{bundle.HistoryFile: {Data: zstd.EncodeTo(nil, recorded.Bytes())}}
	p := reports.Proof{Claims: []reports.ClaimResult{{
		Claim:  reports.Claim{ID: "assertions-hold", Spec: check.Of(check.Assertions{}), Expect: check.Pass},
		Result: check.Result{Verdict: check.Fail, Code: check.CodeAssertion}}}}
	for quote, want := range map[string]int{"log lost: -": 1, "state reset: -": 0} {
		f := Finding{Failure: Failure{Code: check.CodeAssertion}, Identity: &Identity{Quote: quote},
			Run: Run{script: &script.Script{}}}
		if claims, err := f.ShownBy(p, files); err != nil || len(claims) != want {
			t.Errorf("%q is shown by %q (%v), want %d claims", quote, claims, err, want)
		}
		if _, err := f.ShownBy(p, fstest.MapFS{}); err == nil {
			t.Errorf("%q is compared without a history", quote)
		}
	}
}
