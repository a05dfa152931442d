// Package verify decides whether a finished bundle is genuine, without a cluster and without trusting the bundle. It
// compares the files with the manifest, checks the claims again, and compares the result with the stored proof and
// reports.
//
// How much must match depends on the program that wrote the bundle. If it had the same checkers, the proof must be
// identical. Otherwise only the verdicts must agree, except where the bundle has an earlier format or the rules of a
// claim have been revised since; see [Result.NotConfirmed].
package verify

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/text"
)

// Result is the result of [Bundle].
type Result struct {
	Dir      string         `json:"dir"`
	OK       bool           `json:"ok"`
	Scenario string         `json:"scenario,omitempty"`
	Status   reports.Status `json:"status,omitempty"`
	Why      string         `json:"why,omitempty"`
	Files    int            `json:"files"`
	Ops      int            `json:"ops"`
	Claims   int            `json:"claims"`
	Digest   string         `json:"evidence_digest,omitempty"`
	// Manifest is the digest of the manifest that every file was compared with.
	Manifest string        `json:"manifest,omitempty"`
	Harness  reports.Build `json:"harness"` // that made the bundle, as the bundle says
	Problems []string      `json:"problems,omitempty"`
	Notes    []string      `json:"notes,omitempty"`
	// NotConfirmed has the claims of a bundle of an earlier version whose recorded verdicts are shown,
	// although this version cannot judge them, or judges them otherwise.
	NotConfirmed []string `json:"not_confirmed,omitempty"`
	// Proof is this program's own judgement, or the recorded one of an earlier format; nil unless OK.
	Proof  *reports.Proof `json:"-"`
	Sealed *bundle.Sealed `json:"-"` // what was judged; nil unless OK
	// Recorded is true if Proof is what the bundle says, and not this program's judgement.
	Recorded bool `json:"-"`
}

// Bundle compares a bundle with its manifest, judges its evidence again, and compares the results.
// It trusts nothing in dir. The error is nil exactly when the verification is OK.
//
// A bundle that was judged by earlier rules keeps its verdicts. Those that today's rules do not arrive
// at are in NotConfirmed.
func Bundle(dir string) (Result, error) {
	v := Result{Dir: dir}
	if err := verify(dir, &v); err != nil {
		v.Problems, v.Proof, v.Sealed, v.Status, v.Why = problems(err), nil, nil, "", ""
		return v, fmt.Errorf("verify %s: %w", dir, err)
	}
	v.OK = true
	return v, nil
}

func verify(dir string, v *Result) error {
	if st, err := os.Stat(dir); err != nil || !st.IsDir() {
		return fmt.Errorf("%w: there is no such folder", reports.ErrIncomplete)
	}
	m, err := bundle.ReadManifest(dir)
	if err != nil {
		return err
	}
	v.Files, v.Manifest = len(m), m.Digest()
	if err := errors.Join(m.CheckFinished(), m.CheckFiles(dir)); err != nil {
		return err
	}
	j, err := rejudge(dir, m)
	if j != nil {
		p := &j.proof
		v.Scenario, v.Status, v.Why, v.Ops = p.Evidence.Scenario, p.Status, p.Why, p.Ops
		v.Claims, v.Digest, v.Harness = len(p.Claims), p.EvidenceDigest, p.Evidence.Harness
		v.Proof, v.Sealed = p, j.sealed
	}
	if j == nil {
		return err
	}
	if first := j.proof.Evidence.Repeats; first != "" {
		v.Notes = append(v.Notes, "it repeats the inconclusive run with the evidence "+first)
	}
	if j.legacy {
		v.Notes, v.NotConfirmed, v.Recorded = j.notes, j.recorded, true
		return err
	}
	if !j.sameJudge {
		v.Notes = append(v.Notes, "another version of chaos checked this bundle; only its verdicts were compared")
		return errors.Join(err, sameEvents(dir, m, j.sealed))
	}
	return errors.Join(err, sameEvents(dir, m, j.sealed), compareDrawn(j, v))
}

// judgement is a bundle's evidence, judged again.
type judgement struct {
	sealed    *bundle.Sealed
	proof     reports.Proof
	sameJudge bool // the proof on disk was made by this very program

	legacy   bool     // the bundle has an earlier format, and proof is the recorded one
	recorded []string // its claims whose verdicts were not confirmed
	notes    []string
}

// rejudge judges a bundle's evidence and compares the result with its proof.json. When they
// disagree, both the judgement and an error are returned.
func rejudge(dir string, m bundle.Manifest) (*judgement, error) {
	said, renamed, err := bundle.ReadProofWithRenamedFields(dir)
	if err != nil {
		return nil, err
	}
	s, err := bundle.OpenWith(dir, m)
	if err != nil {
		return nil, err
	}
	if want := bundle.ProofFormatFor(s.Evidence); said.Format != want {
		return nil, fmt.Errorf("%w: %s is %q, and %s is %q", reports.ErrTampered, bundle.ProofFile, said.Format,
			bundle.EvidenceFile,
			s.Evidence.Format)
	}
	if said.Format != reports.ProofFormat {
		return verifyLegacyProof(said, s)
	}
	p, err := s.Judge()
	if err != nil {
		return nil, err
	}
	j := &judgement{sealed: s, proof: p, sameJudge: said.JudgedBy == p.JudgedBy}
	if err := knowsCheckers(said, p); err != nil && !j.sameJudge {
		return nil, err
	}
	if err := compareProofs(said, p, j.sameJudge); err != nil {
		if !j.sameJudge && onlyRulesDiffer(said, p, s) {
			return verifyLegacyProof(said, s)
		}
		return j, err
	}
	var c comparison
	for _, f := range renamed {
		c.differ(f.OldName, f.Old, f.Current)
	}
	return j, errors.Join(c.errs...)
}

// knowsCheckers returns an error if another version judged a claim that this one cannot judge.
func knowsCheckers(said, now reports.Proof) error {
	for i := range min(len(said.Claims), len(now.Claims)) {
		if r := now.Claims[i]; r.Result.Code == reports.CodeRejected && said.Claims[i].Result.Code != reports.CodeRejected {
			return fmt.Errorf("%w: this one cannot check the claim %s (%s); verify it with %s %s", reports.ErrFormat,
				r.Claim.ID,
				r.Result.Reason, now.Evidence.Harness.Kind, now.Evidence.Harness.Version)
		}
	}
	return nil
}

// comparison collects differences between a proof and the evidence.
type comparison struct{ errs []error }

func (c *comparison) differ(what string, said, now any) {
	if !sameJSON(said, now) {
		c.errs = append(c.errs, fmt.Errorf("%w: %s: the proof says %s, the evidence gives %s", reports.ErrDisagree, what,
			text.BriefJSON(said), text.BriefJSON(now)))
	}
}

// compareProofs compares the proof on disk with this program's judgement: verdicts always, and
// everything else where the same program made both.
func compareProofs(said, now reports.Proof, sameJudge bool) error {
	var c comparison
	c.differ("evidence", said.Evidence, now.Evidence)
	c.differ("digest of the evidence", said.EvidenceDigest, now.EvidenceDigest)
	c.differ("status", said.Status, now.Status)
	c.differ("operations", said.Ops, now.Ops)
	c.differ("number of claims", len(said.Claims), len(now.Claims))
	for i := range min(len(said.Claims), len(now.Claims)) {
		a, b := said.Claims[i], now.Claims[i]
		name := "claim " + b.Claim.ID
		c.differ(name, a.Claim, b.Claim)
		c.differ("verdict of "+name, verdictOf(a), verdictOf(b))
		if sameJudge {
			c.differ("result of "+name, a.Result, b.Result)
		}
	}
	if !sameJudge {
		return errors.Join(c.errs...)
	}
	c.differ("number of self-tests", len(said.SelfTests), len(now.SelfTests))
	for i := range min(len(said.SelfTests), len(now.SelfTests)) {
		c.differ("self-test "+now.SelfTests[i].Corruption+" of "+now.SelfTests[i].Claim, said.SelfTests[i],
			now.SelfTests[i])
	}
	c.differ("faults", said.Faults, now.Faults)
	if len(c.errs) == 0 {
		c.differ("proof", said, now) // fields that the comparison above does not name
	}
	return errors.Join(c.errs...)
}

// claimVerdict is the part of a result that every version of a checker must agree on.
type claimVerdict struct {
	Verdict   check.Verdict
	Code      string
	Satisfied bool
}

func verdictOf(r reports.ClaimResult) claimVerdict {
	return claimVerdict{r.Result.Verdict, r.Result.Code, r.Satisfied}
}

// sameEvents compares events.jsonl with the history that it was derived from.
func sameEvents(dir string, m bundle.Manifest, s *bundle.Sealed) error {
	if _, ok := m[bundle.EventsFile]; !ok {
		return nil
	}
	return sameFile(dir, bundle.EventsFile, render.EventLines(s.History))
}

// compareDrawn draws the files for people again, so that no report shows what the proof does not
// say.
func compareDrawn(j *judgement, v *Result) error {
	dir := j.sealed.Dir()
	junit, err1 := render.JUnitXML(j.proof)
	html, err2 := j.sealed.Report(j.proof)
	drawn, err3 := disk.ReadSmall(dir, bundle.ReportFile)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	if !bytes.Contains(drawn, []byte(render.Tag())) {
		v.Notes = append(v.Notes,
			"another version of chaos rendered "+bundle.ReportFile+"; it was not compared. `chaos report` "+
				"renders it again")
		return sameFile(dir, bundle.JUnitFile, junit)
	}
	return errors.Join(sameFile(dir, bundle.JUnitFile, junit), sameFile(dir, bundle.ReportFile, html))
}

func sameFile(dir, name string, want []byte) error {
	f, err := disk.ReadSmall(dir, name)
	if err != nil {
		return err
	}
	if !bytes.Equal(f, want) {
		return fmt.Errorf("%w: %s does not match the rest of the bundle", reports.ErrDisagree, name)
	}
	return nil
}

func sameJSON(a, b any) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}

// problems lists the parts of a joined error.
func problems(err error) []string {
	j, ok := err.(interface{ Unwrap() []error })
	if !ok || fmt.Sprintf("%T", err) != "*errors.joinError" { // fmt.Errorf with several %w has a text of its own
		return []string{err.Error()}
	}
	var out []string
	for _, e := range j.Unwrap() {
		out = append(out, problems(e)...)
	}
	return out
}
