package outdir

import (
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/journal"
	"github.com/unibus/unibus/reports/text"
)

// This file writes the attempt journal. The gate, which decides whether a binary may be released, must know whether
// that binary has ever failed. Bundles, the folders with each scenario's evidence, cannot tell it, because they are
// moved, replaced and pruned. The journal can: it gets one line before each attempt at a scenario and one after it. An
// attempt that was killed therefore remains visible as unfinished.

// JournalFile is the append-only file in which an output folder records every attempt at a scenario.
const JournalFile = journal.File

// A UserFile identifies one version of an experiment in the journal.
type UserFile = journal.UserFile

// maxJournalReason is how many characters of a reason the journal keeps. The bundle has the full text.
const maxJournalReason = 400

// RecordAttempt calls run, which writes one bundle to the output folder out, and appends the attempt to the folder's
// journal before and after the call. planned describes the attempt as far as it is known in advance, and file is the
// user's file that defines it, if any. If the first line cannot be written, run is not called, because nothing would
// remember the attempt after a kill.
func RecordAttempt(out string, planned reports.Evidence, file UserFile, run func() (reports.Proof, error)) (
	reports.Proof, error) {
	planned.Started = time.Now().UTC()
	attempt := unfinishedAttempt(planned)
	attempt.ID = rand.Text()
	attempt.File = file
	if err := journal.Append(out, attempt); err != nil {
		return reports.Proof{}, err
	}
	proof, err := run()
	if proof.EvidenceDigest != "" { // run has produced a verdict, even if it also returned an error
		attempt = finishedAttempt(attempt.ID, proof)
		attempt.File = file
	} else if err != nil {
		attempt.Why = journalReason(err.Error())
	}
	return proof, errors.Join(err, journal.Append(out, attempt))
}

// CollectAttempts finds the attempts in the folders from (see [Attempts]), and appends the missing ones to the journal
// of the output folder out. from may include out itself. Its journal then gains the attempts in its subfolders, and the
// bundles that earlier releases wrote without a journal.
func CollectAttempts(out string, from ...string) error {
	lines, err := journal.Read(out)
	if err != nil {
		return err
	}
	recorded := newAttemptSet()
	for _, a := range lines {
		recorded.add(a)
	}
	found, err := Attempts(from...)
	if err != nil {
		return err
	}
	var missing []journal.Attempt
	for _, a := range found {
		// An unreadable bundle is not recorded, so that a good copy of it can still take its place.
		if a.Unreadable == nil && recorded.add(a.Attempt) { // add reports whether it is new
			missing = append(missing, a.Attempt)
		}
	}
	return journal.Append(out, missing...)
}

// unfinishedAttempt returns the journal line of an attempt that has no verdict yet. The caller sets its ID.
func unfinishedAttempt(ev reports.Evidence) journal.Attempt {
	return journal.Attempt{
		Scenario: ev.Scenario,
		Outcome:  journal.Unfinished,
		Started:  ev.Started,
		Family:   ev.Family,
		Run:      journal.Run{ID: ev.Plan.Run, Seed: ev.Seed, Harness: ev.Harness.Digest},
		Binary:   ev.Build.Digest,
		Backend:  ev.Env.Backend,
		Settings: journal.Settings{Sync: ev.Build.Sync, FileSystem: ev.Build.FileSystem, UpgradedFrom: ev.UpgradedFrom},
		Control:  ev.Variant != "" || strings.HasPrefix(ev.Doc, reports.WithoutWorkaround), // its failure does not count
		Bundle:   ev.Scenario,
	}
}

// finishedAttempt returns the journal line of the attempt that produced p.
func finishedAttempt(id string, p reports.Proof) journal.Attempt {
	a := unfinishedAttempt(p.Evidence)
	a.ID = id
	a.Evidence = p.EvidenceDigest
	a.Why = journalReason(p.Why)
	a.Culprit = p.Culprit()
	switch {
	case p.ShowsFailure(): // even if the scenario was interrupted after a crash or a loss
		a.Outcome = journal.Failed
	case p.Evidence.Interrupted:
		a.Outcome = journal.Unfinished
	case p.Status == reports.StatusPass:
		a.Outcome = journal.Passed
		a.Why = ""
	case p.Status == reports.StatusNotRun:
		a.Outcome = journal.NotRun
	default:
		a.Outcome = journal.Inconclusive
	}
	return a
}

func journalReason(why string) string { return text.Ellipsis(text.OneLine(why), maxJournalReason) }
