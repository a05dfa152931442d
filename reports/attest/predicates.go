package attest

import (
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/verify"
)

// Predicate types.
const (
	TestResultType = "https://in-toto.io/attestation/test-result/v0.1" // in-toto attestation, predicates/test-result.md
	SummaryType    = "https://slsa.dev/verification_summary/v1"        // SLSA, Verification Summary Attestation
)

// Results, in the words of both predicates.
const (
	ResultPassed = "PASSED"
	ResultFailed = "FAILED"
)

// TestResult is the result of a proof bundle. Result is PASSED only for a pass: the predicate has
// no word for inconclusive. Status is exact.
type TestResult struct {
	Result        string     `json:"result"`
	Configuration []Resource `json:"configuration"` // the evidence as it was sealed
	Passed        []string   `json:"passedTests"`   // scenario/claim
	Failed        []string   `json:"failedTests"`
	Scenario      string     `json:"scenario"`
	Variant       string     `json:"variant,omitempty"`
	Seed          uint64     `json:"seed"`
	Status        string     `json:"status"`
	Why           string     `json:"why"`
	Operations    int        `json:"operations"`
	Started       time.Time  `json:"started"`
}

// Bundle states the result of a verified proof bundle. Its subjects are the binary under test and
// the bundle's manifest, which has the digest of every file.
func Bundle(p reports.Proof, manifest string) (Statement, error) {
	ev := p.Evidence
	r := TestResult{
		Result: ResultFailed, Configuration: []Resource{{Name: "evidence", Digest: SHA256(p.EvidenceDigest)}},
		Passed: []string{}, Failed: []string{}, Scenario: ev.Scenario, Variant: ev.Variant, Seed: ev.Seed,
		Status: string(p.Status), Why: p.Why, Operations: p.Ops, Started: ev.Started.UTC(),
	}
	if p.Status == reports.StatusPass {
		r.Result = ResultPassed
	}
	for _, c := range p.Claims {
		name := ev.Scenario + "/" + c.Claim.ID
		if c.Satisfied {
			r.Passed = append(r.Passed, name)
		} else {
			r.Failed = append(r.Failed, name)
		}
	}
	return state(TestResultType, r, Resource{Name: ev.Build.Kind, Digest: SHA256(ev.Build.Digest)},
		Resource{Name: bundle.ManifestFile, Digest: SHA256(manifest)})
}

// Summary states that a build passed a gate. It is SLSA's verification summary. Its levels are
// words of this project, because SLSA's own are about how a binary was built.
type Summary struct {
	Verifier struct {
		ID string `json:"id"`
	} `json:"verifier"`
	Time   time.Time  `json:"timeVerified"`
	URI    string     `json:"resourceUri"`
	Policy Resource   `json:"policy"`
	Inputs []Resource `json:"inputAttestations"` // the bundles, by their manifests
	Result string     `json:"verificationResult"`
	Levels []string   `json:"verifiedLevels"`
	// Notes are the gate's remarks, such as an earlier failure of the build. SLSA allows extra fields whose name is a URI.
	Notes []string `json:"urn:unibus:notes,omitempty"`
}

// gateVerifier names the program that approved a build. It is a URN, because the project owns no domain or account
// that a URL could name. Stored approvals may have another identifier.
const gateVerifier = "urn:unibus:chaos"

// Gate states that a build passed a gate, with the gate's notes. There is no statement about a gate that did not pass.
func Gate(build, policy Resource, bundles []Resource, notes []string, at time.Time) (Statement, error) {
	s := Summary{Time: at.UTC(), URI: "urn:unibus:" + build.Name, Policy: policy, Inputs: bundles, Result: ResultPassed,
		Levels: []string{"UNIBUS_GATE_PASSED"}, Notes: notes}
	s.Verifier.ID = gateVerifier
	return state(SummaryType, s, build)
}

func state(kind string, predicate any, subject ...Resource) (Statement, error) {
	b, err := json.Marshal(predicate)
	if err != nil {
		return Statement{}, fmt.Errorf("encode predicate: %w", err)
	}
	return Statement{Type: StatementType, Subject: subject, PredicateType: kind, Predicate: b}, nil
}

// Verify verifies a proof bundle like [verify.Bundle]. With keys, one of them must have signed it,
// and nothing of the bundle is parsed before its signature was checked.
func Verify(dir string, keys ...ed25519.PublicKey) (verify.Result, error) {
	if len(keys) == 0 {
		return verify.Bundle(dir)
	}
	refuse := func(err error) (verify.Result, error) {
		return verify.Result{Dir: dir, Problems: []string{err.Error()}}, fmt.Errorf("verify %s: %w", dir, err)
	}
	signed, s, err := openBundle(dir, keys)
	if err != nil {
		return refuse(err)
	}
	v, err := verify.Bundle(dir)
	if err != nil {
		return v, err
	}
	if err := confirms(s, signed, v); err != nil {
		return refuse(err)
	}
	return v, nil
}

// confirms returns an error unless the signature is of exactly what was verified. The files may have
// changed after openBundle.
func confirms(s Statement, signed TestResult, v verify.Result) error {
	switch {
	case !s.About(v.Manifest):
		return fmt.Errorf("%w: the bundle changed while it was verified", ErrSignature)
	case !s.About(v.Proof.Evidence.Build.Digest) || signed.Status != string(v.Status):
		return fmt.Errorf("%w: the signed result is %s, the bundle's is %s", ErrSignature, signed.Status, v.Status)
	}
	return nil
}

// openBundle checks the signature of a bundle's manifest.
func openBundle(dir string, keys []ed25519.PublicKey) (r TestResult, s Statement, err error) {
	file, err := bundle.ReadAttestation(dir)
	if err != nil {
		return r, s, err
	}
	if s, err = Open(file, keys...); err != nil {
		return r, s, err
	}
	manifest, err := bundle.ManifestDigest(dir)
	if err != nil {
		return r, s, err
	}
	if err := json.Unmarshal(s.Predicate, &r); err != nil || s.PredicateType != TestResultType {
		return r, s, fmt.Errorf("%w: the signed statement is no test result (%s)", ErrSignature, s.PredicateType)
	}
	if !s.About(manifest) {
		return r, s, fmt.Errorf("%w: the signature is of another bundle", ErrSignature)
	}
	return r, s, nil
}

// Admitted opens a gate's statement and decides whether it admits the binary with that digest: one
// of the keys signed it, the gate passed, and it is not older than maxAge (0: any age).
//
// It ignores the verifier's identifier, which any signer can claim. Only the key says who approved.
func Admitted(file []byte, digest string, maxAge time.Duration, now time.Time,
	keys ...ed25519.PublicKey) (Summary, error) {
	var sum Summary
	s, err := Open(file, keys...)
	if err != nil {
		return sum, err
	}
	if s.PredicateType != SummaryType {
		return sum, fmt.Errorf("%w: it is a %q, not a gate's %q", ErrFormat, s.PredicateType, SummaryType)
	}
	if err := json.Unmarshal(s.Predicate, &sum); err != nil {
		return sum, fmt.Errorf("%w: decode its predicate: %w", ErrFormat, err)
	}
	age := now.Sub(sum.Time)
	switch {
	case sum.Result != ResultPassed:
		return sum, fmt.Errorf("%w: its result is %q", ErrNotAdmitted, sum.Result)
	case !s.About(digest):
		return sum, fmt.Errorf("%w: it is about another binary than %s", ErrNotAdmitted, digest)
	case sum.Time.IsZero() || age < -clockSlack:
		return sum, fmt.Errorf("%w: it was made in the future, at %s", ErrNotAdmitted,
			sum.Time.UTC().Format(time.RFC3339))
	case maxAge > 0 && age > maxAge:
		return sum, fmt.Errorf("%w: it is %s old, allowed are %s", ErrNotAdmitted, age.Round(time.Minute), maxAge)
	}
	return sum, nil
}
