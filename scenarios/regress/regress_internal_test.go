package regress

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

// Every published bug can be recognized by a claim of its scenario, and has a release or a control
// that must be clean.
func TestPublishedBugs(t *testing.T) {
	names := map[string]bool{}
	for _, b := range PublishedBugs() {
		if b.Title == "" || b.Source == "" || len(b.Affected) == 0 || len(b.Signatures) == 0 {
			t.Errorf("%s: title, source, affected releases or signatures are missing", b.ID)
		}
		if len(b.Fixed) == 0 && b.Control == nil || (b.Control == nil) != (b.ControlNote == "") {
			t.Errorf("%s: nothing must be clean, or the control has no note", b.ID)
		}
		all := []engine.Scenario{b.Scenario}
		if b.Control != nil {
			all = append(all, *b.Control)
		}
		enginetest.Check(t, all...)
		for _, s := range all {
			if names[s.Name] || s.Family != family || !strings.HasPrefix(s.Name, prefix+b.ID) || s.Seconds > 120 {
				t.Errorf("%s: the scenario %s", b.ID, s.Name)
			}
			names[s.Name] = true
			checkSignatures(t, s, b.Signatures)
		}
	}
	for _, s := range scenarios.All() {
		if names[s.Name] || s.Family == family {
			t.Errorf("%s is in the catalogue, and would run by default", s.Name)
		}
	}
}

// checkSignatures demands that every signature is a claim of the scenario. No claim may be a
// negative control: all must pass on a clean release.
func checkSignatures(t *testing.T, s engine.Scenario, ss Signatures) {
	t.Helper()
	r := enginetest.DryRun(t, s, enginetest.Kinds(s)[len(enginetest.Kinds(s))-1], 7, false)
	var claims []string
	for _, c := range s.Claims(r) {
		claims = append(claims, c.ID)
		if c.NegativeControl() {
			t.Errorf("%s: the claim %s must fail", s.Name, c.ID)
		}
	}
	for _, sig := range ss {
		if !slices.Contains(claims, sig.Claim) || len(sig.Codes) == 0 {
			t.Errorf("%s: the signature %+v is none of the claims %v", s.Name, sig, claims)
		}
	}
}

// Every seeded bug has a file in the daemon, and a scenario whose claims can find it.
func TestSeededBugs(t *testing.T) {
	const dir = "../../sut/membershipd/internal/mutant"
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var files, listed []string
	for _, e := range entries {
		name := strings.TrimSuffix(e.Name(), ".go")
		if slices.Contains([]string{"mutant", "clean"}, name) || strings.HasSuffix(name, "_test") {
			continue
		}
		files = append(files, strings.ReplaceAll(name, "_", "-"))
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		if want := "//go:build mutant && mutant_" + name + "\n"; !strings.HasPrefix(string(b), want) {
			t.Errorf("%s does not begin with %q", e.Name(), want)
		}
	}
	for _, b := range SeededBugs() {
		listed = append(listed, b.Name)
		i := slices.IndexFunc(scenarios.All(), func(s engine.Scenario) bool { return s.Name == b.Scenario })
		if i < 0 || b.Mistake == "" {
			t.Errorf("%s: the scenario %q or the mistake %q", b.Name, b.Scenario, b.Mistake)
			continue
		}
		s := scenarios.All()[i]
		claims := s.Claims(enginetest.DryRun(t, s, enginetest.Kinds(s)[0], 7, false))
		for _, sig := range b.Signatures {
			if !slices.ContainsFunc(claims, func(c reports.Claim) bool { return c.ID == sig.Claim }) || len(sig.Codes) == 0 {
				t.Errorf("%s: %s has no claim %s", b.Name, b.Scenario, sig.Claim)
			}
		}
	}
	slices.Sort(listed)
	slices.Sort(files)
	if !slices.Equal(listed, files) || len(listed) < 12 {
		t.Errorf("listed are %v, in the daemon are %v", listed, files)
	}
}

func result(claim string, v check.Verdict, code string) reports.ClaimResult {
	r := check.Result{Verdict: v, Code: code, Reason: claim + " because of " + code}
	if v == check.Fail {
		r.Witnesses = []check.Witness{{Text: "seen"}}
	}
	return reports.ClaimResult{Claim: reports.Claim{ID: claim, Expect: check.Pass}, Result: r, Satisfied: v == check.Pass}
}

// A failure counts for its named reason only.
func TestJudge(t *testing.T) {
	gone := result("stream-kept", check.Fail, check.CodeStreamGone)
	lost := result("stream-intact", check.Fail, check.CodeAckedMissing)
	intact := result("stream-intact", check.Pass, "")
	notLed := result("read-from-node", check.Inconclusive, check.CodeTooFewTries)
	unanswered := result("stream-kept", check.Inconclusive, check.CodeUnanswered)
	notReady := result("all-ready", check.Fail, check.CodeNeverReady)
	damaged := damagedBlock("7549-flip", faults.BitFlip(damageAt))
	for name, c := range map[string]struct {
		bug    PublishedBug
		status reports.Status
		claims []reports.ClaimResult
		want   Outcome
		claim  string
	}{
		"the named reason": {streamVanishes(), reports.StatusFail, []reports.ClaimResult{lost, gone}, Reproduced,
			"stream-kept"},
		"another claim": {streamVanishes(), reports.StatusFail, []reports.ClaimResult{lost}, NotReproduced, ""},
		"not run":       {streamVanishes(), reports.StatusNotRun, []reports.ClaimResult{gone}, NotReproduced, ""},
		"pass": {streamVanishes(), reports.StatusPass,
			[]reports.ClaimResult{result("stream-kept", check.Pass, "")}, Clean, ""},
		"no signature": {PublishedBug{}, reports.StatusPass, nil, NotReproduced, ""},
		"another reason": {streamVanishes(), reports.StatusFail,
			[]reports.ClaimResult{result("stream-kept", check.Fail, check.CodeConfigChanged)}, NotReproduced, ""},
		"inconclusive": {streamVanishes(), reports.StatusInconclusive,
			[]reports.ClaimResult{result("stream-kept", check.Inconclusive, check.CodeStreamGone)}, NotReproduced, ""},
		"the node did not lead": {damaged, reports.StatusInconclusive,
			[]reports.ClaimResult{intact, result("replicas-report-same", check.Pass, ""), notLed}, NotReproduced, ""},
		"the node did not lead, and differs": {damaged, reports.StatusFail,
			[]reports.ClaimResult{intact, result("replicas-report-same", check.Fail, check.CodeReplicasDiffer), notLed},
			Reproduced, "replicas-report-same"},
		"refuses to start": {damagedSnapshot(), reports.StatusFail,
			[]reports.ClaimResult{unanswered, result("replicas-agree", check.Pass, ""), notReady}, SafeDegraded, ""},
		"refuses to start, and lost a replica": {damagedSnapshot(), reports.StatusFail,
			[]reports.ClaimResult{unanswered, result("replicas-agree", check.Fail, check.CodeReplicaMissing), notReady},
			Reproduced, "replicas-agree"},
		"starts, with unreadable files": {damagedSnapshot(), reports.StatusInconclusive,
			[]reports.ClaimResult{result("stream-kept", check.Pass, ""),
				result("replicas-agree", check.Inconclusive, check.CodeUnreadable),
				result("all-ready", check.Pass, "")}, NotReproduced, ""},
	} {
		f := c.bug.Judge(reports.Proof{Status: c.status, Claims: c.claims})
		if f.Outcome != c.want || f.Claim != c.claim || f.Outcome == Reproduced && (f.Witness != "seen" || f.Reason == "") {
			t.Errorf("%s: %+v, want %s by %q", name, f, c.want, c.claim)
		}
	}
	broken := reports.Proof{Status: reports.StatusInconclusive, Claims: []reports.ClaimResult{gone},
		Evidence: reports.Evidence{Errors: []string{"docker is gone"}}}
	if f := streamVanishes().Judge(broken); f.Outcome != NotReproduced {
		t.Errorf("a failure of the harness: %+v", f)
	}
	f := streamVanishes().Judge(reports.Proof{Status: reports.StatusFail, Claims: []reports.ClaimResult{lost, gone}})
	if !slices.Equal(f.Also, []string{"stream-intact (" + check.CodeAckedMissing + ")"}) {
		t.Errorf("other failures: %v", f.Also)
	}
}

func TestSelectByName(t *testing.T) {
	published, seeded := PublishedBugs(), SeededBugs()
	if got, err := SelectPublished(published, ""); err != nil || len(got) != len(published) {
		t.Errorf("all: %d, %v", len(got), err)
	}
	if got, err := SelectPublished(published, "7556, 6888,7556"); err != nil || len(got) != 2 || got[0].ID != "7556" ||
		got[1].ID != "6888" {
		t.Errorf("two: %+v, %v", got, err)
	}
	if _, err := SelectPublished(published, "68"); err == nil || !strings.Contains(err.Error(), "6888") {
		t.Errorf("an unknown bug: %v", err)
	}
	if got, err := SelectSeeded(seeded, "cas-ignored, healthz-cached"); err != nil || len(got) != 2 ||
		got[1].Name != "healthz-cached" {
		t.Errorf("two: %v, %v", got, err)
	}
}
