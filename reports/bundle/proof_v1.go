package bundle

import (
	"cmp"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// This file defines the layouts of evidence.json and proof.json, and converts the formats unibus-evidence/1 and
// unibus-proof/1 when they are read. Format 2 needs no conversion. A field that was renamed after format 1 is written
// under both names, so the same layouts decode every format.
//
// Each layout embeds the current type, and adds the old fields or shadows an embedded field with the same JSON key.
// The methods named current convert a layout to the current type.

// firstEvidenceFormat is the format of the first release. Its files have only the old names of the renamed fields.
const firstEvidenceFormat = "unibus-evidence/1"

// earlierFormats maps each earlier format of evidence.json to the matching format of proof.json.
var earlierFormats = map[string]string{"unibus-evidence/1": "unibus-proof/1", "unibus-evidence/2": "unibus-proof/2"}

// canReadFormat reports whether this version, which writes the format current, can read a file in the format got.
func canReadFormat(got, current string) bool {
	for evidence, proof := range earlierFormats {
		if got == evidence && current == reports.EvidenceFormat || got == proof && current == reports.ProofFormat {
			return true
		}
	}
	return got == current
}

// ProofFormatFor returns the format that proof.json has in a bundle with this evidence.
func ProofFormatFor(ev reports.Evidence) string {
	return cmp.Or(earlierFormats[ev.Format], reports.ProofFormat)
}

// RecordsPlan reports whether the evidence has a format that lists the planned scenarios of its run.
func RecordsPlan(ev reports.Evidence) bool { return ev.Format != firstEvidenceFormat }

type evidenceFile struct {
	reports.Evidence
	Run     string         `json:"run,omitempty"`     // now Plan.Run
	Subject *reports.Build `json:"subject,omitempty"` // now Build
}

func evidenceFileOf(ev reports.Evidence) evidenceFile {
	return evidenceFile{ev, ev.Plan.Run, &ev.Build}
}

func (f evidenceFile) current() reports.Evidence {
	if f.Format == firstEvidenceFormat && f.Subject != nil { // that format has only the old fields
		f.Plan = reports.Plan{Run: f.Run}
		f.Build = *f.Subject
	}
	return f.Evidence
}

type proofFile struct {
	reports.Proof
	Evidence evidenceFile          `json:"evidence"`
	Claims   []reports.ClaimResult `json:"claims"` // up to release 0.8.0, with the first release's claim IDs
	Faults   []faultFile           `json:"faults"`
	Controls []controlFile         `json:"controls"` // now SelfTests
}

type faultFile struct {
	history.FaultRun
	Bystander string `json:"bystander,omitempty"` // now Others
}

// controlFile is a [reports.SelfTest] with the old JSON keys. The two are converted directly, so their fields must
// match.
type controlFile struct {
	Corruption string        `json:"name"`
	Claim      string        `json:"claim"`
	Want       string        `json:"want"`
	Got        check.Verdict `json:"got"`
	Code       string        `json:"code,omitempty"`
	Detected   bool          `json:"fired"`
	Skipped    bool          `json:"skipped"`
	Note       string        `json:"note,omitempty"`
	Object     string        `json:"object,omitempty"`
}

func proofFileOf(p reports.Proof) proofFile {
	return proofFile{
		Proof: p, Evidence: evidenceFileOf(p.Evidence),
		Claims:   p.Claims,
		Faults:   mapSlice(p.Faults, func(f history.FaultRun) faultFile { return faultFile{f, f.Others} }),
		Controls: mapSlice(p.SelfTests, func(t reports.SelfTest) controlFile { return controlFile(t) }),
	}
}

func (f proofFile) current() reports.Proof {
	p := f.Proof
	p.Evidence = f.Evidence.current()
	p.Claims = mapSlice(f.Claims, func(r reports.ClaimResult) reports.ClaimResult {
		// Remove the FormerID that older proofs added, because the evidence does not have it. A claim about the user's
		// application keeps its FormerID, which is part of the claim: "app-works-2" for "app-works-billing".
		if !r.Claim.AboutApp() {
			r.Claim.FormerID = ""
		}
		return r
	})
	p.Faults = mapSlice(f.Faults, func(x faultFile) history.FaultRun {
		x.Others = cmp.Or(x.Others, x.Bystander)
		return x.FaultRun
	})
	if p.Evidence.Format == firstEvidenceFormat {
		p.SelfTests = mapSlice(f.Controls, func(c controlFile) reports.SelfTest { return reports.SelfTest(c) })
	}
	return p
}

// A RenamedField is a field that proof.json has under both its old and its current name. If the two values differ, the
// file was edited to show different things to different readers.
type RenamedField struct {
	OldName      string
	Old, Current any
}

// ReadProofWithRenamedFields is [ReadProof] for verification, which must also compare the renamed fields.
func ReadProofWithRenamedFields(dir string) (reports.Proof, []RenamedField, error) {
	f, err := readProofFile(dir)
	if err != nil {
		return reports.Proof{}, nil, err
	}
	p := f.current()
	var renamed []RenamedField
	if old := f.Evidence; old.Subject != nil || old.Run != "" {
		renamed = []RenamedField{{"subject", old.Subject, p.Evidence.Build}, {"run", old.Run, p.Evidence.Plan.Run}}
	}
	if f.Controls != nil {
		renamed = append(renamed, RenamedField{"controls", f.Controls, proofFileOf(p).Controls})
	}
	return p, renamed, nil
}

// mapSlice applies convert to each element of from. It returns nil for a nil slice.
func mapSlice[A, B any](from []A, convert func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, x := range from {
		to[i] = convert(x)
	}
	return to
}
