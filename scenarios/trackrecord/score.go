package trackrecord

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file scores 'chaos explore' against a benchmark of known nats-server bugs: did exploring the release that has a
// bug find that bug? A finding is the saved plan of a failed run, and each bug has signatures, which are patterns that
// match the description of a failure.
//
// A finding that matches a bug's signature may still be caused by another bug. So a bug counts as found only if such a
// finding matches no other known bug, reproduces on the release that has the bug, and does not reproduce on the release
// with the fix. If findings match but none passes these tests, the outcome is ambiguous.

// Outcome says whether exploration found a benchmark bug.
type Outcome string

// Outcomes of a bug.
const (
	Found       Outcome = "found"        // a finding reproduces, and the fixed release does not have it
	Ambiguous   Outcome = "ambiguous"    // findings match the bug's signature, but none was confirmed
	Missed      Outcome = "missed"       // no finding matches the bug's signature
	NotExplored Outcome = "not explored" // there are no results for the release that has the bug
)

// A Score is the result of a [Benchmark].
type Score struct {
	Parts    []Part     `json:"parts"`
	Explored []Explored `json:"explored"`
	Missing  []string   `json:"missing,omitempty"` // needed releases that have no exploration summary
}

// Part is the score of one part of the benchmark: the open bugs, or the held-out bugs, which must not be looked at
// while exploration is tuned.
type Part struct {
	Name   string          `json:"name"`
	Counts map[Outcome]int `json:"counts"`
	Bugs   []ScoredBug     `json:"bugs"`
}

// ScoredBug is the outcome for one bug.
type ScoredBug struct {
	Pull    int     `json:"pull"` // the number of the upstream pull request
	Class   string  `json:"class"`
	What    string  `json:"what"`
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"` // the evidence for the outcome
}

// Explored says how much one release was explored.
type Explored struct {
	Release string         `json:"release"`
	Runs    int            `json:"runs"`
	Elapsed explore.Offset `json:"elapsed"`
}

// scorer computes a Score. It reads the findings of each release on first use.
type scorer struct {
	Score
	dir      string
	sample   []sampledBug
	runTrial func(trial) (int, error)
	findings map[string][]explore.Finding // by release
	err      error                        // once set, no more trials are run
}

// score scores the findings in b.Dir. sample lists the benchmark's bugs. try runs a trial, which reruns one finding
// several times on one release, and returns how many of those runs reproduced the bug.
func (b Benchmark) score(sample []sampledBug, try func(trial) (int, error)) (Score, error) {
	s := &scorer{dir: b.Dir, sample: sample, runTrial: try, findings: map[string][]explore.Finding{}}
	for _, name := range []string{openPart, heldOutPart} {
		if name == heldOutPart && !b.HeldOut {
			continue
		}
		part := Part{Name: name, Counts: map[Outcome]int{}}
		for _, bug := range sample {
			if bug.part == name {
				outcome, why := s.scoreBug(bug)
				part.Counts[outcome]++
				part.Bugs = append(part.Bugs,
					ScoredBug{Pull: bug.Pull, Class: bug.Class, What: bug.What, Outcome: outcome, Why: why})
			}
		}
		s.Parts = append(s.Parts, part)
	}
	return s.Score, s.err
}

// scoreBug returns the outcome for one bug. It tries up to maxTrials findings, those with the fewest steps first.
func (s *scorer) scoreBug(bug sampledBug) (_ Outcome, why string) {
	affectedRelease := bug.Has
	matches, ok := s.matchingFindings(bug)
	switch {
	case !ok:
		return NotExplored, "needs " + affectedRelease
	case len(matches) == 0:
		return Missed, ""
	}
	// Drop the findings whose failure description (Marks) also fits another bug. If any remain, the loop replaces why.
	why = "fits another bug too: " + matches[0].Detail
	matches = slices.DeleteFunc(matches, func(f explore.Finding) bool { return s.matchesOtherBug(bug, f.Marks()) })
	slices.SortStableFunc(matches, func(a, b explore.Finding) int { return len(a.Steps) - len(b.Steps) })
	for _, f := range matches[:min(len(matches), maxTrials)] {
		repeats := s.countReproductions(bug, f, affectedRelease, trialRuns)
		switch {
		case repeats < minReproductions:
			why = "does not repeat: " + f.Detail
		case s.countReproductions(bug, f, bug.Fixed, 1) > 0: // one reproduction rules the finding out
			why = "also on " + bug.Fixed + ": " + f.Detail
		default:
			return Found, fmt.Sprintf("in %d of %d runs, and in none on %s: %s", repeats, trialRuns, bug.Fixed, f.Detail)
		}
	}
	return Ambiguous, why
}

// countReproductions reruns f several times on a release, and returns how many runs reproduced the bug, up to
// stopAfter.
func (s *scorer) countReproductions(bug sampledBug, f explore.Finding, release string, stopAfter int) (n int) {
	if s.err == nil {
		n, s.err = s.runTrial(trial{bug: bug, finding: f, release: release, stopAfter: stopAfter})
	}
	return n
}

// matchesOtherBug reports whether a failure also matches another benchmark bug of the same release, or a known bug of
// the latest release.
func (s *scorer) matchesOtherBug(bug sampledBug, f bugs.Failure) bool {
	return slices.ContainsFunc(s.sample, func(o sampledBug) bool {
		return o.Pull != bug.Pull && o.Has == bug.Has && bugs.AnyMatches(o.Signatures, f)
	}) || bugs.Recognise(buildOf(program.LatestServer), f) != ""
}

// matchingFindings returns the findings that match a bug's signatures, and whether the bug's release was explored.
func (s *scorer) matchingFindings(bug sampledBug) (matches []explore.Finding, explored bool) {
	release := bug.Has
	if _, read := s.findings[release]; !read {
		s.read(release)
	}
	for _, f := range s.findings[release] {
		if bugs.AnyMatches(bug.Signatures, f.Marks()) {
			matches = append(matches, f)
		}
	}
	return matches, !slices.Contains(s.Missing, release)
}

// read loads the findings of a release, except for failures of the harness itself. If the release has no summary, it
// is added to s.Missing.
func (s *scorer) read(release string) {
	s.findings[release] = nil
	dir := filepath.Join(s.dir, release)
	if _, err := os.Stat(filepath.Join(dir, explore.SummaryFile)); errors.Is(err, fs.ErrNotExist) {
		s.Missing = append(s.Missing, release)
		return
	}
	sum, found, err := explore.ReadExploration(dir)
	if err == nil && sum.Build != buildOf(release) {
		err = fmt.Errorf("%s holds the results of exploring %s, not %s", dir, sum.Build, buildOf(release))
	}
	s.err = errors.Join(s.err, err)
	s.Explored = append(s.Explored, Explored{Release: release, Runs: sum.Runs, Elapsed: sum.Elapsed})
	for _, f := range found {
		if f.Claim != explore.HarnessClaim {
			s.findings[release] = append(s.findings[release], f)
		}
	}
}

// String formats the score with a line for each release and each bug, and the totals of each part.
func (s Score) String() string {
	var b strings.Builder
	for _, e := range s.Explored {
		fmt.Fprintf(&b, "%-9s %d runs in %v\n", e.Release, e.Runs, time.Duration(e.Elapsed).Round(time.Second))
	}
	for _, part := range s.Parts {
		for _, bug := range part.Bugs {
			fmt.Fprintf(&b, "%-12s  %d  %s: %s\n", bug.Outcome, bug.Pull, bug.Class, bug.What)
			if bug.Why != "" {
				fmt.Fprintf(&b, "%20s%s\n", "", bug.Why)
			}
		}
		n := part.Counts
		fmt.Fprintf(&b, "%s part: %d of %d found, %d ambiguous, %d missed, %d not explored\n", part.Name, n[Found],
			len(part.Bugs), n[Ambiguous], n[Missed], n[NotExplored])
	}
	return b.String()
}
