package reports

import (
	"cmp"
	"errors"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// This file defines the JSON layouts of a report's files: the evidence (what one scenario's run recorded), the proof
// (its verdicts) and the index (the list of a run's scenarios). A field that was renamed is written under both names,
// so that programs which read the old name keep working. The same types can therefore decode files from earlier
// versions.
//
// Each layout embeds the current type, and adds the old fields or shadows an embedded field with the same JSON key.
// The methods named file convert the current type to its layout, and the methods named current convert back.

type evidenceFile struct {
	Evidence
	Run     string `json:"run,omitempty"`     // now Plan.Run
	Subject *Build `json:"subject,omitempty"` // now Build
}

func (ev Evidence) file() evidenceFile { return evidenceFile{ev, ev.Plan.Run, &ev.Build} }

func (f evidenceFile) current() Evidence {
	if f.Format == firstEvidenceFormat && f.Subject != nil { // that format has only the old fields
		f.Plan = Plan{Run: f.Run}
		f.Build = *f.Subject
	}
	return f.Evidence
}

// compareAliases records in c any old field that disagrees with its replacement. Otherwise an edited file could show
// different things to old and new readers.
func (f evidenceFile) compareAliases(c *comparison) {
	if f.Subject != nil || f.Run != "" {
		c.differ("subject", f.Subject, f.current().Build)
		c.differ("run", f.Run, f.current().Plan.Run)
	}
}

type proofFile struct {
	Proof
	Evidence evidenceFile  `json:"evidence"`
	Claims   []ClaimResult `json:"claims"` // up to release 0.8.0, with the first release's claim IDs
	Faults   []faultFile   `json:"faults"`
	Controls []controlFile `json:"controls"` // now SelfTests
}

type faultFile struct {
	history.FaultRun
	Bystander string `json:"bystander,omitempty"` // now Others
}

// controlFile is a [SelfTest] with the old JSON keys. The two are converted directly, so their fields must match.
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

func (p Proof) file() proofFile {
	return proofFile{
		Proof: p, Evidence: p.Evidence.file(),
		Claims:   p.Claims,
		Faults:   mapSlice(p.Faults, func(f history.FaultRun) faultFile { return faultFile{f, f.Others} }),
		Controls: mapSlice(p.SelfTests, func(t SelfTest) controlFile { return controlFile(t) }),
	}
}

func (f proofFile) current() Proof {
	p := f.Proof
	p.Evidence = f.Evidence.current()
	p.Claims = mapSlice(f.Claims, func(r ClaimResult) ClaimResult {
		// Remove the FormerID that older proofs added, because the evidence does not have it. A claim about the user's
		// application keeps its FormerID, which is part of the claim: "app-works-2" for "app-works-billing".
		if !r.Claim.aboutApp() {
			r.Claim.FormerID = ""
		}
		return r
	})
	p.Faults = mapSlice(f.Faults, func(x faultFile) history.FaultRun {
		x.Others = cmp.Or(x.Others, x.Bystander)
		return x.FaultRun
	})
	if p.Evidence.Format == firstEvidenceFormat {
		p.SelfTests = mapSlice(f.Controls, func(c controlFile) SelfTest { return SelfTest(c) })
	}
	return p
}

// compareAliases returns an error if an old field disagrees with its replacement.
func (f proofFile) compareAliases() error {
	var c comparison
	f.Evidence.compareAliases(&c)
	if f.Controls != nil {
		c.differ("controls", f.Controls, f.current().file().Controls)
	}
	return errors.Join(c.errs...)
}

type indexFile struct {
	Index
	Info struct {
		RunInfo
		LeftOut []string `json:"left_out,omitempty"` // now Missing
		Planned []string `json:"planned,omitempty"`  // now Plan.Scenarios of the bundles
	} `json:"run"`
	Bundles []indexEntryFile `json:"bundles"`
}

type indexEntryFile struct {
	IndexEntry
	Title string `json:"title"` // now Name
}

func (x Index) file() indexFile {
	f := indexFile{Index: x, Bundles: mapSlice(x.Bundles, func(e IndexEntry) indexEntryFile {
		return indexEntryFile{e, e.Name}
	})}
	f.Info.RunInfo, f.Info.LeftOut = x.Info, x.Info.Missing
	for _, e := range x.Bundles {
		if e.Proof != nil && e.Proof.Evidence.Plan.Run == x.Info.ID {
			f.Info.Planned = e.Proof.Evidence.Plan.Scenarios
		}
	}
	return f
}

func (f indexFile) current() Index {
	x := f.Index
	x.Info = f.Info.RunInfo
	if x.Info.Missing == nil {
		x.Info.Missing = f.Info.LeftOut
	}
	x.Bundles = mapSlice(f.Bundles, func(e indexEntryFile) IndexEntry {
		e.Name = cmp.Or(e.Name, e.Title)
		return e.IndexEntry
	})
	return x
}
