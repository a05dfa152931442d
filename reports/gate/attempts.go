package gate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/journal"
	"github.com/unibus/unibus/reports/outdir"
)

// The gate decides from one run, the judged run, whether a build may be released. An attempt is one execution of one
// scenario. It leaves a bundle (a folder with its evidence and its verdict, the proof), and lines in a journal that
// outlasts the bundle. This file applies the gate's rule to attempts outside the judged run:
//
//	An attempt that counts against this binary stops the gate, unless the judged run started later and passed that same
//	scenario.
//
// An attempt counts against the binary if the journal names the build as its culprit (see [reports.Proof.Culprit]).
// That covers failures, and also inconclusive results that no measured problem of the machine explains.
//
// A rare bug fails a scenario once and passes it the next time. So a passing rerun of the scenario must not outweigh
// the failure, and neither must a retried shard (one machine's part of a run), a retried CI job, a resumed run or a
// lost bundle. Only a whole new run does, and even then the gate mentions the failure. The run must have started after
// the failure, because otherwise one could leave a run unfinished, and resume it whenever a scenario fails. An upgrade
// is the same scenario only if it starts from the same binary.
//
// These failures do not stop the gate, and get at most a note:
//
//   - a failure of another binary, or with a weaker sync policy or file system, which says nothing about this build;
//   - a failure of a control, an attempt that is meant to fail to show that the checkers detect a known bug;
//   - a failure of the user's application;
//   - a missed expectation of an experiment, once a changed version of its file has passed;
//   - a failure whose bundle passes under the gate's policy (see [Gate.accepts]).
//
// An unfinished attempt gets only a note too. An unreadable bundle stops the gate wherever a failure in it might.

// judgedRun holds what the rule needs to know about the judged run.
type judgedRun struct {
	id        string
	binary    string // the digest of the build
	startedAt time.Time
	proofs    map[string]*reports.Proof // by scenario
	// evidence is the set of evidence digests of the run's bundles, which the gate has already checked.
	evidence map[string]bool
}

func (g Gate) judgedRun(d *Decision, c Choice, bundles []judgedBundle, proofs map[string]*reports.Proof) judgedRun {
	run := judgedRun{id: cmp.Or(d.Run, c.runID), binary: cmp.Or(d.Build.Digest, g.Policy.Build), proofs: proofs,
		evidence: map[string]bool{}}
	var identity journal.Run
	for _, b := range bundles {
		ev := b.proof.Evidence
		identity = journal.Run{ID: ev.Plan.Run, Seed: ev.Seed, Harness: ev.Harness.Digest}
		run.evidence[b.proof.EvidenceDigest] = true
		run.startedAt = earliest(run.startedAt, ev.Started)
	}
	// The run starts with its first attempt, even if that one left no bundle, or if a shard or a CI job was retried
	// under the same run ID.
	for _, a := range c.attempts {
		// Without any bundle, the run's identity has to come from the journal.
		if len(bundles) == 0 && a.Run.ID == run.id && !a.Control {
			identity = a.Run
			run.binary = cmp.Or(run.binary, a.Binary)
		}
		if a.Run == identity && a.Binary == run.binary {
			run.startedAt = earliest(run.startedAt, a.Started)
		}
	}
	return run
}

// proofOfFile returns the run's proof of a user's file, or nil. The same file has two scenario names: "lost" with
// 'chaos run Lost.yaml', and "own-Lost" with --regressions.
func (r judgedRun) proofOfFile(name string) *reports.Proof {
	for scenario, p := range r.proofs {
		if strings.EqualFold(scenario, "own-"+name) {
			return p
		}
	}
	return nil
}

// earliest returns the earlier of two times. A zero known counts as not set.
func earliest(known, t time.Time) time.Time {
	if known.IsZero() || t.Before(known) {
		return t
	}
	return known
}

// checkAttempts applies the rule at the top of this file to each attempt outside the judged run. d.add stops the
// gate, whereas d.note only informs.
func (g Gate) checkAttempts(d *Decision, c Choice, run judgedRun) {
	g.Keys, g.Progress = nil, nil // g is a copy; without Keys, g.accepts does not require bundles to be signed
	stopped := map[string]bool{}  // the scenarios that have stopped the gate
	for _, a := range c.attempts {
		if run.evidence[a.Evidence] || slices.Contains(c.Dirs, a.Dir) { // part of the judged run
			continue
		}
		judgedProof := cmp.Or(run.proofs[a.Scenario], run.proofs[g.currentName(a.Scenario)], run.proofOfFile(a.Scenario))
		earlier := a.Started.Before(run.startedAt)
		passedSince := earlier && clears(judgedProof, a)
		thisBinary := a.Binary == run.binary
		otherBinary := a.Binary != "" && !thisBinary // false if the attempt's binary is unknown
		switch {
		case !thisBinary && earlier: // another build, before the judged run
		case a.Unreadable != nil && (passedSince || otherBinary): // even a failure would not count
		case a.Unreadable != nil:
			d.add(a.Dir, BadProof, "This bundle cannot be read, and it may contain a failure: %v", a.Unreadable)
		case a.Outcome == journal.Unfinished:
			d.note("An attempt at %s is unfinished, so a failure may have gone unrecorded %s", a)
		case a.Culprit == "" || a.Culprit == reports.CulpritMachine || a.Control: // no failure of the build
		case !thisBinary:
			d.note("Another binary has failed %s since %s", a)
		case a.Culprit == reports.CulpritApplication:
			d.note("The application did not pass %s, but no claim about the cluster failed %s", a)
		case c.wasCorrected(a):
			d.note("This binary failed %s before that file was changed %s", a)
		case passedSince:
			d.note("This binary failed %s in an earlier run %s", a)
		case g.settingsExplain(a, judgedProof, run):
			d.note("This binary failed %s with other settings %s", a)
		case !stopped[a.Scenario] && g.accepts(a.Dir):
			d.note("This binary failed %s in a way that the gate accepts %s", a)
		case a.Outcome == journal.Failed:
			stopped[a.Scenario] = true
			d.add(cmp.Or(a.Dir, a.Scenario), Failed, "This binary has failed %s %s. %s %s", a.Scenario, whenAndWhere(a),
				a.Why, howToPass(a, judgedProof))
		default:
			d.add(cmp.Or(a.Dir, a.Scenario), Inconclusive, "This binary has not passed %s %s, and no measured problem of "+
				"the machine explains that. %s %s", a.Scenario, whenAndWhere(a), a.Why, howToPass(a, judgedProof))
		}
	}
}

// clears reports whether p, the judged run's proof of the scenario of a, is a pass of the same test. p may be nil.
func clears(p *reports.Proof, a outdir.Attempt) bool {
	return p != nil && p.Status == reports.StatusPass && !upgradesFromAnother(a, p)
}

// upgradesFromAnother reports whether a began with an earlier build that p did not begin with.
func upgradesFromAnother(a outdir.Attempt, p *reports.Proof) bool {
	return a.Settings.UpgradedFrom != "" && a.Settings.UpgradedFrom != p.Evidence.UpgradedFrom
}

// wasCorrected reports whether a only missed what an experiment expected, and the same binary has since passed a
// changed version of that experiment. A pass of the unchanged file would be a mere retry.
func (c Choice) wasCorrected(a outdir.Attempt) bool {
	passesChangedFile := func(later outdir.Attempt) bool {
		sameExperiment := later.File.Path == a.File.Path && later.Binary == a.Binary
		changed := later.File.Digest != a.File.Digest
		return sameExperiment && changed && later.Outcome == journal.Passed && later.Started.After(a.Started)
	}
	return a.Culprit == reports.CulpritExperiment && slices.ContainsFunc(c.attempts, passesChangedFile)
}

// note adds a note about an attempt. format takes the scenario and the result of whenAndWhere.
func (d *Decision) note(format string, a outdir.Attempt) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, a.Scenario, whenAndWhere(a))+".")
}

func whenAndWhere(a outdir.Attempt) string {
	facts := a.Started.UTC().Format(time.RFC3339)
	if a.Run.ID != "" {
		facts += fmt.Sprintf(", run %s, seed %d", a.Run.ID, a.Run.Seed)
	}
	switch {
	case a.Dir != "":
		facts += ", see " + a.Dir
	case a.Evidence != "":
		facts += ", its bundle is missing"
	}
	return "(" + facts + ")"
}

const afterAWholeNewRun = "The gate passes only after a whole new run, such as 'make chaos SCENARIO=default'. If you " +
	"use shards or --run-id, give that run a different seed."

// howToPass tells the user how to get past a recorded failure. judgedProof is the judged run's proof of the same
// scenario, or nil.
func howToPass(a outdir.Attempt, judgedProof *reports.Proof) string {
	const otherwise = " If the build did not cause the failure, use a new output folder."
	switch {
	case judgedProof == nil && a.Culprit == reports.CulpritExperiment:
		return "If the file has a mistake, correct it and run it again." + otherwise
	case judgedProof == nil:
		return "The checked run does not include that scenario. Include it in a whole new run (pass a scenario file with " +
			"--regressions)." + otherwise
	case upgradesFromAnother(a, judgedProof):
		return fmt.Sprintf("That upgrade began with the binary %s. The gate passes only after a whole new run that "+
			"upgrades from the same binary (--previous).%s", a.Settings.UpgradedFrom, otherwise)
	}
	return afterAWholeNewRun
}

// accepts reports whether the bundle in dir passes when the gate checks it. A bundle that was recorded as failed can
// pass if the policy's accept_costs raises a limit.
func (g Gate) accepts(dir string) bool {
	if dir == "" {
		return false
	}
	p, _, err := g.verify(dir)
	return err == nil && p.Status == reports.StatusPass
}

// The default settings. They are the safest ones, so they can never explain a failure.
const (
	defaultSync       = "always"
	defaultFileSystem = "journaled"
)

// settingsExplain reports whether a failed attempt used a setting that differs from both the default and the judged
// run. judgedProof is the judged run's proof of the same scenario. If it is nil, the attempt is compared with all of
// that run's scenarios on the build under test.
func (g Gate) settingsExplain(a outdir.Attempt, judgedProof *reports.Proof, run judgedRun) bool {
	// A scenario that chooses its own sync policy always runs with it, so that policy explains nothing.
	setsSync := func(scenario string) bool { return g.SetsSync != nil && g.SetsSync(scenario) }
	otherSync := a.Settings.Sync != defaultSync && !setsSync(a.Scenario)
	otherFileSystem := cmp.Or(a.Settings.FileSystem, defaultFileSystem) != defaultFileSystem
	for scenario, p := range run.proofs {
		standsIn := judgedProof == nil && p.Evidence.Variant == "" // a variant is not the build under test
		if p != judgedProof && !standsIn {
			continue
		}
		if p.Evidence.Build.Sync == a.Settings.Sync && !setsSync(scenario) {
			otherSync = false
		}
		if p.Evidence.Build.FileSystem == a.Settings.FileSystem {
			otherFileSystem = false
		}
	}
	return otherSync || otherFileSystem
}

// whyMissing explains why the judged run has no usable bundle for a scenario that it planned.
func (c Choice) whyMissing(runID, scenario string) string {
	for _, a := range slices.Backward(c.attempts) {
		if a.Run.ID != runID || a.Scenario != scenario {
			continue
		}
		if a.Evidence != "" && a.Dir == "" {
			return fmt.Sprintf("Its bundle is missing, although the journal lists it with the outcome %q. A later run "+
				"moves a bundle to the hidden folder %s, and pruning can delete it there. If this folder is a copy, "+
				"copy %[2]s too (include-hidden-files in GitHub Actions).", a.Outcome, outdir.RunsFolder)
		}
		break
	}
	return "The scenario was planned, but it has no valid bundle."
}
