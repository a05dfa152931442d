package reports

import (
	"cmp"
	"errors"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/former"
)

// This file defines the on-disk layouts of evidence, proofs and indexes. A field that was renamed is written under both
// names, so that programs which read the old name keep working. The same types can therefore decode files from earlier
// versions.
//
// Each file method converts to the on-disk layout, and each current method converts back. The comment on an old field
// names the field that replaced it.

type evidenceFile struct {
	Evidence
	Run     string `json:"run,omitempty"`     // Plan.Run
	Subject *Build `json:"subject,omitempty"` // Build
}

func (ev Evidence) file() evidenceFile { return evidenceFile{ev, ev.Plan.Run, &ev.Build} }

func (f evidenceFile) current() Evidence {
	if f.Format == firstEvidenceFormat && f.Subject != nil {
		f.Plan, f.Build = Plan{Run: f.Run}, *f.Subject
	}
	return f.Evidence
}

// compareAliases records in c any old field that disagrees with its replacement.
func (f evidenceFile) compareAliases(c *comparison) {
	if f.Subject != nil || f.Run != "" {
		c.differ("subject", f.Subject, f.current().Build)
		c.differ("run", f.Run, f.current().Plan.Run)
	}
}

type proofFile struct {
	Proof
	Evidence evidenceFile  `json:"evidence"`
	Claims   []ClaimResult `json:"claims"` // including the first release's claim IDs
	Faults   []faultFile   `json:"faults"`
	Controls []controlFile `json:"controls"` // SelfTests
}

type faultFile struct {
	history.FaultRun
	Bystander string `json:"bystander,omitempty"` // Others
}

// controlFile is a [SelfTest] with the old JSON keys.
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

// converted applies convert to each element of from. It returns nil for a nil slice.
func converted[A, B any](from []A, convert func(A) B) []B {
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
		Claims: converted(p.Claims, func(r ClaimResult) ClaimResult {
			r.Claim.FormerID = cmp.Or(r.Claim.FormerID, former.ClaimID(p.Evidence.Scenario, r.Claim.ID))
			return r
		}),
		Faults:   converted(p.Faults, func(f history.FaultRun) faultFile { return faultFile{f, f.Others} }),
		Controls: converted(p.SelfTests, func(t SelfTest) controlFile { return controlFile(t) }),
	}
}

func (f proofFile) current() Proof {
	p := f.Proof
	p.Evidence = f.Evidence.current()
	p.Claims = converted(f.Claims, func(r ClaimResult) ClaimResult {
		if !r.Claim.aboutApp() {
			r.Claim.FormerID = "" // added by Proof.file; the evidence does not have it
		}
		return r
	})
	p.Faults = converted(f.Faults, func(x faultFile) history.FaultRun {
		x.Others = cmp.Or(x.Others, x.Bystander)
		return x.FaultRun
	})
	if p.Evidence.Format == firstEvidenceFormat {
		p.SelfTests = converted(f.Controls, func(c controlFile) SelfTest { return SelfTest(c) })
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
		LeftOut []string `json:"left_out,omitempty"` // Missing
		Planned []string `json:"planned,omitempty"`  // Plan.Scenarios of the bundles
	} `json:"run"`
	Bundles []indexEntryFile `json:"bundles"`
}

type indexEntryFile struct {
	IndexEntry
	Title string `json:"title"` // Name
}

func (x Index) file() indexFile {
	f := indexFile{Index: x, Bundles: converted(x.Bundles, func(e IndexEntry) indexEntryFile {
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
	x.Bundles = converted(f.Bundles, func(e indexEntryFile) IndexEntry {
		e.Name = cmp.Or(e.Name, e.Title)
		return e.IndexEntry
	})
	return x
}
