package reports

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Codes that this package gives to results, beside those of the checkers.
const (
	CodeCrashed   = "checker-crashed"   // the checker panicked
	CodeRejected  = "checker-rejected"  // no such checker, or parameters that it does not have
	CodeNotFinite = "figure-not-finite" // a figure was infinite or not a number
	CodeNotJudged = "not-judged"        // the scenario did not run
)

// maxJudging bounds the time that the claims of one bundle can take. Real bundles take seconds.
const maxJudging = 10 * time.Minute

// ErrTooSlow is wrapped by Judge when the claims take longer than a bundle may.
var ErrTooSlow = errors.New("judging the claims takes too long")

// Judge runs the checkers and their self-tests. The result follows from the evidence alone: the
// same bundle gives the same proof, byte for byte.
func (s *Sealed) Judge() (Proof, error) {
	p, err := judge(s.Evidence, s.History, time.Now().Add(maxJudging))
	if err != nil {
		return Proof{}, fmt.Errorf("judge bundle: %w", err)
	}
	p.EvidenceDigest = s.manifest.evidence().digest()
	// What a reader decodes later must equal what is compared and drawn now.
	b, err := json.Marshal(p)
	if err == nil {
		p, err = decodeProof(b)
	}
	if err != nil {
		return Proof{}, fmt.Errorf("judge bundle: %w", err)
	}
	return p, nil
}

// JudgeBy is Judge with other claims than those in the evidence.
func (s *Sealed) JudgeBy(claims []Claim) (Proof, error) {
	other := *s
	other.Evidence.Claims = claims
	return other.Judge()
}

func judge(ev Evidence, h *history.History, deadline time.Time) (Proof, error) {
	p := Proof{Format: ProofFormat, Evidence: ev, Claims: []ClaimResult{}, SelfTests: []SelfTest{},
		Faults: history.Faults(h), Ops: len(h.Ops), Stopped: stopReason(h, ev.Errors), JudgedBy: checkerDigest()}
	for _, c := range ev.Claims {
		if time.Now().After(deadline) {
			return Proof{}, ErrTooSlow
		}
		r := judgeClaim(c, ev, h)
		p.Claims = append(p.Claims, r)
		if r.Satisfied && !c.NegativeControl() {
			p.SelfTests = append(p.SelfTests, selfTest(c, h, ev.Seed)...)
		}
	}
	p.addAdvice(h)
	p.traceCauses(h)
	p.Status, p.Why = conclude(p)
	if p.Status == StatusPass && ev.EachObject {
		p.SelfTests = append(p.SelfTests, testObjects(p, h)...)
		p.Status, p.Why = conclude(p)
	}
	p.Why += p.caveat()
	return p, nil
}

func judgeClaim(c Claim, ev Evidence, h *history.History) ClaimResult {
	r := ClaimResult{Claim: c}
	if ev.NotRun != "" {
		r.Result = check.Result{Code: CodeNotJudged, Reason: "The scenario did not run: " + ev.NotRun}
		return r
	}
	r.Result = finite(runChecker(c.Spec, h))
	switch c.Expect {
	case check.Pass:
		r.Satisfied = r.Result.Verdict == check.Pass
	case check.Fail: // a failure for another reason shows nothing
		r.Satisfied = r.Result.Verdict == check.Fail && c.ExpectCode != "" && r.Result.Code == c.ExpectCode
	}
	return r
}

// runChecker makes a checker that crashes or does not exist Inconclusive. The other claims go on.
func runChecker(s check.Spec, h *history.History) (r check.Result) {
	defer func() {
		if x := recover(); x != nil {
			r = check.Result{Code: CodeCrashed, Reason: fmt.Sprintf("The checker %s crashed: %v", s.Checker, x)}
		}
	}()
	r, err := s.Run(h)
	if err != nil {
		return check.Result{Code: CodeRejected, Reason: err.Error()}
	}
	return r
}

// finite drops figures that JSON cannot hold. A result with one does not pass.
func finite(r check.Result) check.Result {
	if r.Verdict > check.Fail {
		return check.Result{Code: CodeRejected, Reason: fmt.Sprintf("The checker gave the unknown verdict %d.",
			r.Verdict)}
	}
	kept := r.Figures[:0:0]
	for _, f := range r.Figures {
		if math.IsNaN(f.Value) || math.IsInf(f.Value, 0) {
			r.Reason += fmt.Sprintf(" (Figure %s was %v.)", f.Name, f.Value)
			if r.Verdict == check.Pass {
				r.Verdict, r.Code = check.Inconclusive, CodeNotFinite
			}
			continue
		}
		kept = append(kept, f)
	}
	r.Figures = kept
	return r
}

// selfTest gives corrupted copies of the history to the checker of a claim that passed. A checker
// that still passes has not shown that it can detect anything.
func selfTest(c Claim, h *history.History, seed uint64) (ts []SelfTest) {
	defer func() {
		if x := recover(); x != nil {
			ts = []SelfTest{{Corruption: "all", Claim: c.ID, Code: CodeCrashed,
				Note: fmt.Sprintf("The self-test crashed: %v", x)}}
		}
	}()
	for _, t := range check.RunSelfTests(c.Spec, h, seed) {
		ts = append(ts, SelfTest{
			Corruption: t.Corruption.Name, Claim: c.ID, Want: t.Corruption.Code, Got: t.Result.Verdict,
			Code:     t.Result.Code,
			Detected: t.Detected, Skipped: !t.Applied, Note: t.Note,
		})
	}
	return ts
}

// tally counts what the status depends on.
type tally struct {
	claims, verified   int           // that must pass, and that did
	failed, open       []ClaimResult // that failed, the gravest first, or could not be judged
	controls, expected int           // negative controls, and those that failed as expected
	corrupted          int           // histories given to the checkers
	detected           int           // of them
	blind              []string      // controls and self-tests that show a checker to be blind
	unjudged           []SelfTest    // of objects
}

func count(p Proof) tally {
	var t tally
	for _, r := range p.gravestFirst() {
		switch c := r.Claim; {
		case c.Information:
		case c.NegativeControl():
			t.controls++
			if r.Satisfied {
				t.expected++
				continue
			}
			if r.stalled() {
				t.open = append(t.open, r)
				continue
			}
			t.blind = append(t.blind, fmt.Sprintf("the negative control %s should fail with %q and was %s",
				c.ID, c.ExpectCode, verdictWithCode(r.Result.Verdict, r.Result.Code)))
		default:
			t.claims++
			switch {
			case r.Satisfied:
				t.verified++
			case r.Result.Verdict == check.Fail:
				t.failed = append(t.failed, r)
			default:
				t.open = append(t.open, r)
			}
		}
	}
	for _, x := range p.SelfTests {
		if x.Skipped {
			continue
		}
		t.corrupted++
		if x.Detected {
			t.detected++
			continue
		}
		if x.Object != "" {
			t.unjudged = append(t.unjudged, x)
			continue
		}
		t.blind = append(t.blind, fmt.Sprintf("the checker of %s judged the corrupted history %q %s",
			x.Claim, x.Corruption, verdictWithCode(x.Got, x.Code)))
	}
	return t
}

func verdictWithCode(v check.Verdict, code string) string {
	if code == "" {
		return v.String()
	}
	return v.String() + " (" + code + ")"
}

// conclude gives the status and the sentence at the top of the report.
func conclude(p Proof) (Status, string) {
	t := count(p)
	ev := p.Evidence
	switch {
	case ev.NotRun != "":
		return StatusNotRun, "Not run: " + text.Sentence(ev.NotRun)
	case len(ev.Errors) > 0:
		return StatusInconclusive, whyNotPassed(p, t)
	case len(t.failed) > 0:
		return StatusFail, whyNotPassed(p, t)
	case len(t.open) > 0:
		return StatusInconclusive, whyNotPassed(p, t)
	case len(t.blind) > 0:
		return StatusInconclusive, "The checkers cannot be trusted here: " + strings.Join(t.blind, "; ") + "."
	case len(t.unjudged) > 0:
		return StatusInconclusive, undetectedLossReason(t.unjudged)
	case t.claims+t.controls == 0:
		return StatusInconclusive, "The scenario makes no claims."
	}
	if id := duplicateID(ev.Claims); id != "" {
		return StatusInconclusive, fmt.Sprintf("Two claims have the id %q.", id)
	}
	return StatusPass, whyPassed(t)
}

// whyNotPassed puts causes before their consequences. A crash comes first. An early end comes
// before the outage that it describes, but after lost data and wrong answers.
func whyNotPassed(p Proof, t tally) string {
	_, folded := p.shown()
	failed := p.explain(t.failed, "failed")
	if errs := p.Evidence.Errors; len(errs) > 0 {
		harness := p.blame(errs[0])
		if p.worstHarm() == check.HarmCrash {
			return text.JoinSome(" ", failed, p.Stopped, harness, foldedText(folded))
		}
		if failed != "" {
			failed = "These claims failed as well: " + claimIDs(t.failed) + "."
		}
		return text.JoinSome(" ", p.Stopped, harness, failed, foldedText(folded))
	}
	switch {
	case failed == "":
		open := p.explain(slices.DeleteFunc(t.open, p.cutOff), "could not be checked")
		return text.JoinSome(" ", p.Stopped, foldedText(folded), open)
	case p.worstHarm() < check.HarmOutage:
		return text.JoinSome(" ", failed, p.Stopped, foldedText(folded))
	case p.Stopped != "":
		failed = text.Plural(len(t.failed), "claim") + " failed: " + claimIDs(t.failed) + "."
	}
	return text.JoinSome(" ", p.Stopped, failed, foldedText(folded))
}

// explain gives the reason of the first of some claims, and names its consequences and the others.
func (p Proof) explain(claims []ClaimResult, what string) string {
	if len(claims) == 0 {
		return ""
	}
	r := claims[0]
	why := fmt.Sprintf("%s %s (%s): %s", r.Claim.ID, what, r.Result.Code, p.observed(r))
	consequences := p.diagnose(r).Consequences
	if len(consequences) > 0 {
		why += fmt.Sprintf(" As a consequence, %s %s.", text.SomeOf(consequences), what)
	}
	others := slices.DeleteFunc(slices.Clone(claims[1:]), func(other ClaimResult) bool {
		return slices.Contains(consequences, other.Claim.ID)
	})
	if len(others) > 0 {
		why += fmt.Sprintf(" %s %s: %s.", text.Plural(len(others), "more claim"), what, claimIDs(others))
	}
	return why
}

// maxQuoted is how many characters of a witness a reason quotes.
const maxQuoted = 300

// observed is the reason of a result. Where that only counts events, the first one follows.
func (p Proof) observed(r ClaimResult) string {
	d := p.diagnose(r)
	why := d.Observed
	if r.Result.Verdict != check.Fail || len(d.Evidence) == 0 {
		return why
	}
	switch r.Claim.Spec.Checker {
	case check.Assertions{}.Name(), check.Converged{}.Name(), check.Measured{}.Name(), check.Races{}.Name():
		if first := d.Evidence[0].Text; !strings.Contains(why, first) {
			why += " First: " + text.Sentence(text.Ellipsis(text.OneLine(first), maxQuoted))
		}
	}
	return why
}

func claimIDs(claims []ClaimResult) string {
	var ids []string
	for _, r := range claims {
		ids = append(ids, r.Claim.ID)
	}
	return text.SomeOf(ids)
}

// caveat ends [Proof.Why], so that whoever quotes a verdict also quotes its warnings, and what it
// does not cover.
func (p Proof) caveat() (s string) {
	for _, d := range p.Warnings() {
		s += " Warning: " + d.Observed
	}
	for _, what := range p.Evidence.NotExamined {
		s += " " + notExaminedLabel + text.Sentence(what)
	}
	return s
}

// reason is [Proof.Why] for reports that list the caveat on its own.
func (p Proof) reason() string { return strings.TrimSuffix(p.Why, p.caveat()) }

func whyPassed(t tally) string {
	var parts []string
	if t.claims > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s verified.", t.verified, text.Plural(t.claims, "claim")))
	}
	if t.controls > 0 {
		parts = append(parts, text.Plural(t.controls, "negative control")+" failed as expected.")
	}
	switch {
	case t.corrupted > 0:
		parts = append(parts, selfTestText(t)+".")
	case t.claims > 0:
		parts = append(parts, "Self-test: none of the checkers' corruptions applies to this history.")
	}
	return strings.Join(parts, " ")
}

func selfTestText(t tally) string {
	return fmt.Sprintf("Self-test: the checkers detected %d of %s", t.detected,
		text.Plural(t.corrupted, "corrupted history", "corrupted histories"))
}

func duplicateID(cs []Claim) string {
	seen := map[string]bool{}
	for _, c := range cs {
		if seen[c.ID] {
			return c.ID
		}
		seen[c.ID] = true
	}
	return ""
}
