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

// An Outcome says what exploration has shown of a bug.
type Outcome string

// Outcomes of a bug.
const (
	Found       Outcome = "found"
	Ambiguous   Outcome = "ambiguous"
	Missed      Outcome = "missed"
	NotExplored Outcome = "not explored"
)

// A Score is the result of a [Benchmark].
type Score struct {
	Parts    []Part     `json:"parts"`
	Explored []Explored `json:"explored"`
	Missing  []string   `json:"missing,omitempty"` // releases that the score needs, and that have no folder
}

// A Part is the open or the held-out bugs.
type Part struct {
	Name   string          `json:"name"`
	Counts map[Outcome]int `json:"counts"`
	Bugs   []ScoredBug     `json:"bugs"`
}

// A ScoredBug is one line of a score.
type ScoredBug struct {
	Pull    int     `json:"pull"`
	Class   string  `json:"class"`
	What    string  `json:"what"`
	Outcome Outcome `json:"outcome"`
	Why     string  `json:"why,omitempty"` // the finding, or what leaves doubt
}

// Explored is the effort that went into one release.
type Explored struct {
	Release string         `json:"release"`
	Runs    int            `json:"runs"`
	Elapsed explore.Offset `json:"elapsed"`
}

// A scorer reads the folder of each release once.
type scorer struct {
	Score
	dir      string
	all      []drawnBug
	try      func(trial) (int, error)
	findings map[string][]explore.Finding
	err      error
}

func (b Benchmark) score(all []drawnBug, try func(trial) (int, error)) (Score, error) {
	s := &scorer{dir: b.Dir, all: all, try: try, findings: map[string][]explore.Finding{}}
	for _, name := range []string{openPart, heldOutPart} {
		if name == heldOutPart && !b.HeldOut {
			continue
		}
		part := Part{Name: name, Counts: map[Outcome]int{}}
		for _, bug := range all {
			if bug.part == name {
				outcome, why := s.judge(bug)
				part.Counts[outcome]++
				part.Bugs = append(part.Bugs, ScoredBug{bug.Pull, bug.Class, bug.What, outcome, why})
			}
		}
		s.Parts = append(s.Parts, part)
	}
	return s.Score, s.err
}

func (s *scorer) judge(bug drawnBug) (_ Outcome, why string) {
	shown, ok := s.showing(bug)
	switch {
	case !ok:
		return NotExplored, "needs " + bug.Has
	case len(shown) == 0:
		return Missed, ""
	}
	why = "fits another bug too: " + shown[0].Detail
	shown = slices.DeleteFunc(shown, func(f explore.Finding) bool { return s.fitsAnother(bug, f.Marks()) })
	slices.SortStableFunc(shown, func(a, b explore.Finding) int { return len(a.Steps) - len(b.Steps) })
	for _, f := range shown[:min(len(shown), mostTrials)] {
		repeats := s.count(bug, f, bug.Has, trialRuns)
		switch {
		case repeats < leastRepeats:
			why = "does not repeat: " + f.Detail
		case s.count(bug, f, bug.Fixed, 1) > 0:
			why = "also on " + bug.Fixed + ": " + f.Detail
		default:
			return Found, fmt.Sprintf("in %d of %d runs, and in none on %s: %s", repeats, trialRuns, bug.Fixed, f.Detail)
		}
	}
	return Ambiguous, why
}

func (s *scorer) count(bug drawnBug, f explore.Finding, release string, enough int) (n int) {
	if s.err == nil {
		n, s.err = s.try(trial{bug, f, release, enough})
	}
	return n
}

// fitsAnother reports whether a finding on the release that has a bug may as well show another one:
// of the benchmark, or a known bug of the newest release.
func (s *scorer) fitsAnother(bug drawnBug, f bugs.Failure) bool {
	return slices.ContainsFunc(s.all, func(o drawnBug) bool {
		return o.Pull != bug.Pull && o.Has == bug.Has && bugs.AnyMatches(o.Signatures, f)
	}) || bugs.Recognise(buildOf(program.LatestServer), f) != ""
}

// showing returns the findings that have a bug's signature, and whether its release was explored.
func (s *scorer) showing(bug drawnBug) (shown []explore.Finding, explored bool) {
	release := bug.Has
	if _, read := s.findings[release]; !read {
		s.read(release)
	}
	for _, f := range s.findings[release] {
		if bugs.AnyMatches(bug.Signatures, f.Marks()) {
			shown = append(shown, f)
		}
	}
	return shown, !slices.Contains(s.Missing, release)
}

func (s *scorer) read(release string) {
	s.findings[release] = nil
	dir := filepath.Join(s.dir, release)
	if _, err := os.Stat(filepath.Join(dir, explore.SummaryFile)); errors.Is(err, fs.ErrNotExist) {
		s.Missing = append(s.Missing, release)
		return
	}
	sum, found, err := explore.ReadExploration(dir)
	if err == nil && sum.Build != buildOf(release) {
		err = fmt.Errorf("%s has an exploration of %s", dir, sum.Build)
	}
	s.err = errors.Join(s.err, err)
	s.Explored = append(s.Explored, Explored{release, sum.Runs, sum.Elapsed})
	for _, f := range found {
		if f.Claim != explore.HarnessClaim {
			s.findings[release] = append(s.findings[release], f)
		}
	}
}

// String has a line for each bug, and the totals of each part.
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
