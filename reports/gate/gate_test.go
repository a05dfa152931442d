package gate_test

import (
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/attest"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/stats"
)

var (
	started = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	now     = started.Add(time.Hour)
	digest  = "sha256:" + strings.Repeat("a", 64)
	other   = "sha256:" + strings.Repeat("b", 64)
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// claims are those of every scenario in the catalogue of these tests.
func claims() []reports.Claim {
	return []reports.Claim{{ID: "intact", Text: "Nothing is lost.",
		Spec: check.Of(check.StreamAccounting{Target: "ORDERS"}), Expect: check.Pass}}
}

// catalogue knows scenarios named FAMILY or FAMILY-NUMBER. "control" has a negative control.
func catalogue(ev reports.Evidence, _ *history.History) (gate.Expected, error) {
	family, _, _ := strings.Cut(ev.Scenario, "-")
	cs := claims()
	if family == "control" {
		cs[0].Expect, cs[0].ExpectCode = check.Fail, check.CodeAckedMissing
	}
	if family == "timed" {
		cs = append(cs, reports.Claim{ID: "available", Text: "Clients can write.", Spec: check.Of(check.Availability{}),
			Expect: check.Pass})
	}
	if ev.NotRun != "" {
		return gate.Expected{Family: family}, nil
	}
	if family == "unknown" {
		return gate.Expected{}, errors.New("this version has no scenario unknown")
	}
	return gate.Expected{Family: family, Claims: cs}, nil
}

// plan is the run that most tests need: one scenario.
func plan(scenarios ...string) reports.Plan { return reports.Plan{Run: "r", Scenarios: scenarios} }

// notRun makes bundle write that of a scenario that could not run.
const notRun = -1

// bundle writes a finished bundle of ten acked publishes. The stream has lost some of them.
func testRun(t testing.TB, out string, p reports.Plan, name string, lost int, change func(*reports.Evidence)) string {
	t.Helper()
	dir := filepath.Join(out, name)
	b, err := bundle.Create(dir)
	must(t, err)
	if lost == notRun {
		sealed, err := b.Seal(reports.Evidence{Plan: p, Scenario: name, Family: name[:1], NotRun: "no network", Seed: 1,
			Started: started,
			Build:   reports.Build{Kind: "membershipd", Digest: digest, Sync: "always"},
			Harness: reports.Build{Digest: other},
			Env:     reports.Environment{Backend: "docker"}})
		must(t, err)
		_, err = sealed.Finish()
		must(t, err)
		return dir
	}
	for i := range 10 {
		op := &history.Op{Client: "c", Kind: history.Publish, Target: "ORDERS", Value: fmt.Sprint("m", i)}
		b.Recorder().Invoke(op)
		op.Outcome, op.Seq = history.OK, uint64(i+1)
		b.Recorder().Complete(op)
	}
	kept := 10 - lost
	for i := range kept {
		b.Recorder().Item(history.Item{Target: "ORDERS", Seq: uint64(i + 1), Value: fmt.Sprint("m", i)})
	}
	b.Recorder().Drain(history.Drain{Target: "ORDERS", Complete: true, Items: kept, First: 1, Last: uint64(kept)})
	ev := reports.Evidence{Plan: p, Scenario: name, Seed: 1, Command: "make chaos SCENARIO=" + name, Started: started,
		Build:   reports.Build{Kind: "membershipd", Version: "v1", Digest: digest, Sync: "always"},
		Harness: reports.Build{Kind: "chaos", Digest: other}, Env: reports.Environment{Backend: "docker", Clusters: 1}}
	want, err := catalogue(ev, nil)
	if err == nil {
		ev.Family, ev.Claims = want.Family, want.Claims
	}
	if change != nil {
		change(&ev)
	}
	sealed, err := b.Seal(ev)
	must(t, err)
	_, err = sealed.Finish()
	must(t, err)
	return dir
}

const policyHead = "format: unibus-policy/2\nname: t\n"

func parse(t testing.TB, text string) gate.Policy {
	t.Helper()
	p, err := gate.Parse([]byte(policyHead + text))
	must(t, err)
	return p
}

func decide(t testing.TB, policy string, dirs []string, keys ...ed25519.PublicKey) gate.Decision {
	t.Helper()
	return gate.Gate{Policy: parse(t, policy), Catalogue: catalogue, Keys: keys, Now: now}.Decide(dirs)
}

// TestAttacks: an attacker who can write bundles tries to get a build that lost messages through
// the gate.
func TestAttacks(t *testing.T) {
	const need = "require: [a]\nallow_not_run: [lax]\n"
	lossy := func(change func(*reports.Evidence)) func(testing.TB, string) {
		return func(t testing.TB, out string) { testRun(t, out, plan("a"), "a", 2, change) }
	}
	for name, c := range map[string]struct {
		build func(t testing.TB, out string)
		want  gate.Outcome
		says  string
	}{
		"the claim expects a failure": {lossy(func(ev *reports.Evidence) {
			ev.Claims[0].Expect, ev.Claims[0].ExpectCode = check.Fail, check.CodeAckedMissing
		}), gate.Failed, "acked-missing"},
		"the claim is gone": {lossy(func(ev *reports.Evidence) { ev.Claims = nil }), gate.Failed, "acked-missing"},
		"the claim is about another stream": {lossy(func(ev *reports.Evidence) {
			ev.Claims[0].Spec = check.Of(check.StreamAccounting{Target: "EMPTY"})
		}), gate.Failed, "acked-missing"},
		"the scenario is unknown": {func(t testing.TB, out string) {
			testRun(t, out, plan("unknown"), "unknown", 0,
				func(ev *reports.Evidence) { ev.Family, ev.Claims = "a", claims() })
		}, gate.BadProof, "no scenario unknown"},
		"a harmless scenario poses as a required one": {func(t testing.TB, out string) {
			testRun(t, out, plan("b"), "b", 0, func(ev *reports.Evidence) { ev.Family = "a" })
		}, gate.Inconclusive, "No scenario of that name"},
		"the failed scenario is said not to have run": {lossy(func(ev *reports.Evidence) { ev.NotRun = "no Docker" }),
			gate.BadProof, "but it contains a history"},
		"the failed scenario is said not to have run, which is allowed": {func(t testing.TB, out string) {
			testRun(t, out, plan("a", "lax"), "a", 0, nil)
			testRun(t, out, plan("a", "lax"), "lax", 2, func(ev *reports.Evidence) { ev.NotRun = "no Docker" })
		}, gate.BadProof, "but it contains a history"},
		"the failed bundle is removed": {func(t testing.TB, out string) { testRun(t, out, plan("a", "b"), "a", 0, nil) },
			gate.Inconclusive, "b\",\"outcome\":\"inconclusive\",\"reason\":\"The scenario was planned"},
		"the failed bundle is removed from the plan too": {func(t testing.TB, out string) {
			testRun(t, out, plan("a"), "a", 0, nil)
			testRun(t, out, plan("a", "b", "c"), "c", 0, nil)
		}, gate.Inconclusive, "b\",\"outcome\":\"inconclusive\",\"reason\":\"The scenario was planned"},
		"neither plan is an extension of the other": {func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 0, nil)
			testRun(t, out, plan("a", "c"), "c", 0, nil)
		}, gate.BadProof, "its plan is"},
		"the failed bundle is replaced by one of another run": {func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 0, nil)
			testRun(t, out, reports.Plan{Run: "r2", Scenarios: []string{"a", "b"}}, "b", 0, nil)
		}, gate.BadProof, `its run is \"r2\"`},
		"a second run of the scenario is added": {func(t testing.TB, out string) {
			testRun(t, out, plan("a"), "a", 2, nil)
			testRun(t, out, plan("a"), "a-2", 0, func(ev *reports.Evidence) { ev.Scenario, ev.Family = "a", "a" })
		}, gate.BadProof, "there is another bundle of a"},
		"another build was tested": {func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 0, nil)
			testRun(t, out, plan("a", "b"), "b", 0, func(ev *reports.Evidence) { ev.Build.Digest = other })
		}, gate.BadProof, "its build under test is"},
		"another harness judged": {func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 0, nil)
			testRun(t, out, plan("a", "b"), "b", 0, func(ev *reports.Evidence) { ev.Harness.Digest = digest })
		}, gate.BadProof, "its harness is"},
		"the bundle names no build": {func(t testing.TB, out string) {
			testRun(t, out, plan("a"), "a", 0, func(ev *reports.Evidence) { ev.Build.Digest = "" })
		}, gate.Inconclusive, "No bundle names the binary"},
		"a file was changed": {func(t testing.TB, out string) {
			must(t, os.WriteFile(filepath.Join(testRun(t, out, plan("a"), "a", 0, nil), "logs", "x"), nil, 0o644))
		}, gate.BadProof, "logs/x is not in the manifest"},
	} {
		t.Run(name, func(t *testing.T) {
			out := t.TempDir()
			c.build(t, out)
			dirs, err := gate.Expand([]string{out})
			must(t, err)
			d := decide(t, need, dirs)
			all, err := json.Marshal(d.Findings)
			must(t, err)
			if d.Outcome != c.want || !strings.Contains(string(all), c.says) {
				t.Errorf("got %s, want %s with %q\n%s", d.Outcome, c.want, c.says, all)
			}
		})
	}
}

func TestDecide(t *testing.T) {
	const need = "require: [a]\n"
	one := func(lost int, change func(*reports.Evidence)) func(testing.TB, string) {
		return func(t testing.TB, out string) { testRun(t, out, plan("a"), "a", lost, change) }
	}
	good := one(0, nil)
	for name, c := range map[string]struct {
		policy string
		build  func(t testing.TB, out string)
		want   gate.Outcome
		says   string
	}{
		"pass": {need, good, gate.Passed, "1 of 1 claim verified."},
		"fail": {need, one(2, nil), gate.Failed, "acked-missing"},
		"harness error": {need, one(0, func(ev *reports.Evidence) { ev.Errors = []string{"x"} }), gate.Inconclusive,
			"The harness failed"},
		"not planned": {"require: [a, b]\n", good, gate.Inconclusive, "No scenario of that name"},
		"family": {need, func(t testing.TB, out string) { testRun(t, out, plan("a-1"), "a-1", 0, nil) },
			gate.Passed, "verified"},
		"planned and not required": {need, func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 0, nil)
			testRun(t, out, plan("a", "b"), "b", 1, nil)
		}, gate.Failed, "acked-missing"},
		"not run, and allowed": {need + "allow_not_run: [b]\n", func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b-1"), "a", 0, nil)
			testRun(t, out, plan("a", "b-1"), "b-1", notRun, nil)
		}, gate.Passed, "Not run"},
		"negative control": {need, func(t testing.TB, out string) {
			testRun(t, out, plan("a", "control"), "a", 0, nil)
			testRun(t, out, plan("a", "control"), "control", 1, func(ev *reports.Evidence) {
				ev.Variant, ev.Build = "nats-server", reports.Build{Kind: "nats-server", Digest: other}
			})
		}, gate.Passed, "1 negative control failed as expected"},
		"negative control passes": {need, func(t testing.TB, out string) {
			testRun(t, out, plan("a", "control"), "a", 0, nil)
			testRun(t, out, plan("a", "control"), "control", 0,
				func(ev *reports.Evidence) { ev.Variant = "nats-server" })
		}, gate.Inconclusive, "cannot be trusted"},
		"self-tests":         {need + "min_self_tests: 3\n", good, gate.Passed, "verified"},
		"too few self-tests": {need + "min_self_tests: 3000\n", good, gate.Inconclusive, "the policy requires 3000"},
		"build":              {need + "build: " + digest + "\n", good, gate.Passed, "verified"},
		"another build":      {need + "build: " + other + "\n", good, gate.Inconclusive, "The run tested the binary"},
		"another kind":       {need + "build_kind: nats-server\n", good, gate.Inconclusive, "The run tested membershipd"},
		"young enough":       {need + "max_age: 2h\n", good, gate.Passed, "verified"},
		"too old in days":    {need + "max_age: 0.02d\n", good, gate.Inconclusive, "old; the policy allows"},
		"too old":            {need + "max_age: 30m\n", good, gate.Inconclusive, "old; the policy allows"},
		"future": {need, one(0, func(ev *reports.Evidence) { ev.Started = now.Add(time.Hour) }),
			gate.Inconclusive, "in the future"},
		"backend": {need + "allow_backends: [docker]\n", good, gate.Passed, "verified"},
		"another backend": {need + "allow_backends: [process]\n", good, gate.Inconclusive,
			"the policy allows process"},
		"within bound": {need + "bounds: [{scenario: a, claim: intact, figure: acked, max: 10}]\n", good,
			gate.Passed, "10"},
		"over bound": {need + "bounds: [{scenario: a, claim: intact, figure: acked, max: 9}]\n", good,
			gate.Failed, "10"},
		"no such measurement": {need + "bounds: [{scenario: a, claim: intact, figure: speed, max: 9}]\n", good,
			gate.Inconclusive, "no such measurement"},
		"no such claim": {need + "bounds: [{scenario: a, claim: x, figure: acked, max: 9}]\n", good,
			gate.Inconclusive, "no such claim"},
		"bound on no bundle": {need + "bounds: [{scenario: q, claim: x, figure: acked, max: 9}]\n", good,
			gate.Inconclusive, "no valid bundle"},
		"invalid beats fail": {need, func(t testing.TB, out string) {
			testRun(t, out, plan("a", "b"), "a", 1, nil)
			must(t, os.Remove(filepath.Join(testRun(t, out, plan("a", "b"), "b", 0, nil), "proof.json")))
		}, gate.BadProof, "proof.json is missing"},
	} {
		t.Run(name, func(t *testing.T) {
			out := t.TempDir()
			c.build(t, out)
			dirs, err := gate.Expand([]string{out})
			must(t, err)
			d := decide(t, c.policy, dirs)
			all, err := json.Marshal(d.Findings)
			must(t, err)
			if d.Outcome != c.want || d.Exit != c.want.ExitCode() || !strings.Contains(string(all), c.says) {
				t.Errorf("got %s (exit %d), want %s with %q\n%s", d.Outcome, d.Exit, c.want, c.says, all)
			}
		})
	}
}

// TestBaseline: six scenarios show together whether a build is slower. In these bundles the longest
// write gap counts as 0.1 s.
func TestBaseline(t *testing.T) {
	var names, dirs []string
	for i := range 6 {
		names = append(names, fmt.Sprint("timed-", i))
	}
	out := t.TempDir()
	for _, name := range names {
		dirs = append(dirs, testRun(t, out, plan(names...), name, 0, nil))
	}
	for seconds, want := range map[float64]gate.Outcome{0.02: gate.Failed, 0.1: gate.Passed, 0: gate.Inconclusive} {
		baseline := stats.Samples{}
		for _, name := range names {
			if seconds > 0 {
				baseline[[2]string{name, "longest write gap"}] = []float64{seconds}
			}
		}
		d := gate.Gate{Policy: parse(t, "require: [timed]"), Catalogue: catalogue, Baseline: baseline, Now: now}.Decide(dirs)
		if d.Outcome != want {
			t.Errorf("against gaps of %g s: %+v", seconds, d)
		}
	}
}

// TestSignaturesAreCheckedFirst: with keys, an unsigned bundle is refused before any of it is
// parsed.
func TestSignaturesAreCheckedFirst(t *testing.T) {
	dir := testRun(t, t.TempDir(), plan("a"), "a", 0, nil)
	_, public, err := attest.NewKey()
	must(t, err)
	key, err := attest.ParsePublic(public)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, bundle.EvidenceFile), []byte("{"), 0o644))
	d := decide(t, "require: [a]\n", []string{dir}, key)
	if d.Outcome != gate.BadProof || !strings.Contains(d.Findings[0].Reason, "not signed") {
		t.Errorf("got %+v", d)
	}
}

func TestNothingNeverPasses(t *testing.T) {
	empty := gate.Gate{Catalogue: catalogue, Now: now}
	for name, d := range map[string]gate.Decision{
		"no bundles":     decide(t, "require: [a]\n", nil),
		"no policy":      empty.Decide([]string{testRun(t, t.TempDir(), plan("a"), "a", 0, nil)}),
		"missing folder": decide(t, "require: [a]\n", []string{filepath.Join(t.TempDir(), "x")}),
	} {
		if d.Outcome == gate.Passed || d.Exit == 0 {
			t.Errorf("%s passes", name)
		}
	}
	for o, want := range map[gate.Outcome]int{gate.Passed: 0, gate.Failed: 1, gate.BadProof: 2, gate.Inconclusive: 3,
		"": 3, "something": 3} {
		if o.ExitCode() != want {
			t.Errorf("exit code of %q is %d, want %d", o, o.ExitCode(), want)
		}
	}
}

func TestExpand(t *testing.T) {
	out := t.TempDir()
	a := testRun(t, out, plan("a", "b"), "a", 0, nil)
	b := testRun(t, out, plan("a", "b"), "b", 0, nil)
	must(t, outdir.WriteIndex(out, reports.RunInfo{}))
	if got, err := gate.Expand([]string{out, a}); err != nil || fmt.Sprint(got) != fmt.Sprint([]string{a, b, a}) {
		t.Errorf("got %v, %v", got, err)
	}
	must(t, os.RemoveAll(b))
	if _, err := gate.Expand([]string{out}); err == nil || !strings.Contains(err.Error(), "b is missing") {
		t.Errorf("a listed bundle is gone: %v", err)
	}
	for name, arg := range map[string]string{"empty folder": t.TempDir(), "no folder": filepath.Join(out, "zzz"),
		"file": filepath.Join(a, "proof.json")} {
		if _, err := gate.Expand([]string{arg}); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestBuildDigest(t *testing.T) {
	file := filepath.Join(t.TempDir(), "bin")
	must(t, os.WriteFile(file, []byte("abc"), 0o755))
	if got, err := gate.BuildDigest(file); err != nil ||
		got != "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad" {
		t.Errorf("got %s, %v", got, err)
	}
	if got, err := gate.BuildDigest(digest); err != nil || got != digest {
		t.Errorf("got %s, %v", got, err)
	}
	if _, err := gate.BuildDigest("sha256:xyz"); !errors.Is(err, gate.ErrPolicy) {
		t.Errorf("got %v", err)
	}
	if _, err := gate.BuildDigest(file + "x"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestParse(t *testing.T) {
	const ok = policyHead + "require: [a]\n"
	for name, c := range map[string]struct{ text, says string }{
		"empty":              {"", "empty"},
		"not yaml":           {":\n\t-", "cannot be used"},
		"list":               {"- a", "cannot"},
		"no format":          {"require: [a]", "format"},
		"other format":       {"format: unibus-policy/9\nrequire: [a]", "this version reads"},
		"nothing required":   {policyHead, "require is empty"},
		"unknown key":        {ok + "requires: []\n", "requires"},
		"duplicate key":      {ok + "name: u\n", "name"},
		"two documents":      {ok + "---\n" + ok, "follows"},
		"after an empty one": {ok + "---\n---\n" + ok, "follows"},
		"duplicate name":     {policyHead + "require: [a, a]", "duplicate"},
		"empty name":         {policyHead + "require: ['']", "empty"},
		"bad build":          {ok + "build: sha256:12\n", "build"},
		"bad age":            {ok + "max_age: 3 days\n", "days"},
		"negative age":       {ok + "max_age: -1h\n", "max_age"},
		"negative min":       {ok + "min_self_tests: -1\n", "min_self_tests"},
		"required, not run":  {ok + "allow_not_run: [a]\n", "allow_not_run has it too"},
		"bound no max":       {ok + "bounds: [{scenario: a, claim: b, figure: c}]\n", "no max"},
		"bound nan":          {ok + "bounds: [{scenario: a, claim: b, figure: c, max: .nan}]\n", "finite"},
		"bound no claim":     {ok + "bounds: [{scenario: a, figure: c, max: 1}]\n", "must name"},
		"too large":          {ok + strings.Repeat("# x\n", 1<<19), "larger"},
		"empty backend":      {ok + "allow_backends: ['']\n", "allow_backends"},
	} {
		if _, err := gate.Parse([]byte(c.text)); !errors.Is(err, gate.ErrPolicy) ||
			!strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want ErrPolicy with %q", name, err, c.says)
		}
	}
	if _, err := gate.Parse([]byte(`{"format":"unibus-policy/2","require":["a"],"max_age":"24h"}`)); err != nil {
		t.Errorf("JSON: %v", err)
	}
}

func TestDefaultPolicy(t *testing.T) {
	p, err := gate.Default()
	must(t, err)
	if d := (gate.Gate{Policy: p, Catalogue: catalogue,
		Now: now}).Decide([]string{testRun(t, t.TempDir(), plan("a"), "a", 0, nil)}); d.Outcome != gate.Inconclusive {
		t.Errorf("one scenario alone gives %s", d.Outcome)
	}
}

func FuzzPolicy(f *testing.F) {
	f.Add(gate.DefaultYAML())
	f.Add([]byte(policyHead + "require: [a]\n"))
	f.Add([]byte("&a [*a]"))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := gate.Parse(b)
		if err != nil {
			return
		}
		if d := (gate.Gate{Policy: p, Catalogue: catalogue, Now: now}).Decide(nil); d.Exit == 0 {
			t.Errorf("a policy passes nothing: %s", b)
		}
	})
}

func TestPolicyTakesTheFormerIDOfAnApplicationsClaim(t *testing.T) {
	named := claims()
	named[0].ID, named[0].FormerID = "app-works-billing", "app-works-2"
	dir := testRun(t, t.TempDir(), plan("a"), "a", 0, func(ev *reports.Evidence) { ev.Claims = named })
	for id, known := range map[string]bool{"app-works-billing": true, "app-works-2": true, "app-works": false} {
		policy := parse(t, "require: [a]\nbounds: [{scenario: a, claim: "+id+", figure: acked, max: 10}]")
		d := gate.Gate{Policy: policy, Now: now, Catalogue: func(reports.Evidence, *history.History) (gate.Expected, error) {
			return gate.Expected{Family: "a", Claims: named}, nil
		}}.Decide([]string{dir})
		if (d.Outcome == gate.Passed) != known {
			t.Errorf("%s: %+v", id, d)
		}
	}
}

func TestARejectedRunIsOneFinding(t *testing.T) {
	const need = "require: [a, b]\nmin_self_tests: 1\n"
	out, p := t.TempDir(), plan("a", "b", "control")
	dirs := []string{
		testRun(t, out, p, "control", 1, func(ev *reports.Evidence) { ev.Variant = "nats-server" }),
		testRun(t, out, p, "a", 0, func(ev *reports.Evidence) { ev.Started = started.Add(-time.Hour) }),
		testRun(t, out, p, "b", 1, nil),
	}
	for rule, says := range map[string]string{"build: " + other: "tested the binary", "max_age: 1m": "old",
		"build_kind: nats-server": "tested membershipd", "allow_backends: [process]": "backend"} {
		d := decide(t, need+rule, dirs)
		if d.Outcome != gate.Inconclusive || len(d.Findings) != 1 || !strings.Contains(d.Findings[0].Reason, says) {
			t.Errorf("%s: %s with %v", rule, d.Outcome, d.Findings)
		}
	}
	if d := decide(t, need+"max_age: 90m", dirs); d.Outcome != gate.Failed || d.Findings[0].What != dirs[1] {
		t.Errorf("with one old bundle and one that failed: %s with %v", d.Outcome, d.Findings)
	}
}
