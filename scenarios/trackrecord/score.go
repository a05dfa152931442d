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
	"github.com/unibus/unibus/scenarios/internal/bugs"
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
	findings map[string][]bugs.Failure
	err      error
}

func (b Benchmark) score(all []drawnBug) (Score, error) {
	s := &scorer{dir: b.Dir, all: all, findings: map[string][]bugs.Failure{}}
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
	shown, ok := s.showing(bug, bug.Has)
	switch {
	case !ok:
		return NotExplored, "needs " + bug.Has
	case len(shown) == 0:
		return Missed, ""
	}
	own := slices.IndexFunc(shown, func(f bugs.Failure) bool { return !s.fitsAnother(bug, f) })
	if own < 0 {
		return Ambiguous, "fits another bug too: " + shown[0].Text
	}
	switch still, ok := s.showing(bug, bug.Fixed); {
	case !ok:
		return NotExplored, "shows on " + bug.Has + ", and needs " + bug.Fixed
	case len(still) > 0:
		return Ambiguous, "also on " + bug.Fixed + ": " + still[0].Text
	}
	return Found, shown[own].Text
}

// fitsAnother reports whether a finding on the release that has a bug may as well show another one:
// of the benchmark, or a known bug of the newest release.
func (s *scorer) fitsAnother(bug drawnBug, f bugs.Failure) bool {
	return slices.ContainsFunc(s.all, func(o drawnBug) bool {
		return o.Pull != bug.Pull && o.Has == bug.Has && bugs.AnyMatches(o.Signatures, f)
	}) || bugs.Recognise(buildOf(program.LatestServer), f) != ""
}

// showing returns the findings of a release that have a bug's signature, and whether it was
// explored.
func (s *scorer) showing(bug drawnBug, release string) (shown []bugs.Failure, explored bool) {
	if _, read := s.findings[release]; !read {
		s.read(release)
	}
	for _, f := range s.findings[release] {
		if bugs.AnyMatches(bug.Signatures, f) {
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
			s.findings[release] = append(s.findings[release], f.Marks())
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
