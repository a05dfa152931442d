package render

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// This file compares a nightly run with earlier ones. The matrix is the report's table of scenarios by builds. Each
// cell shows a Proof, the stored outcome of one scenario on one build, which has a result for each claim (a checked
// statement about the run).

// Night holds what the page of a nightly run's [Matrix] shows in addition to the proofs.
type Night struct {
	Problems []string  // why the nightly run failed; empty if it passed
	Earlier  []Outcome // from earlier nightly runs, newest first
	// Expected reports whether a build is known to fail in this way. It may be nil.
	Expected func(Outcome) bool
	Beside   []Beside // tables that compare the impact of faults with a reference build
}

// Outcome is the summary of one scenario on one build that is kept between nightly runs.
type Outcome struct {
	Build    string         `json:"build"`
	Scenario string         `json:"scenario"`
	Started  time.Time      `json:"started"`
	Status   reports.Status `json:"status"`
	Failed   []string       `json:"failed,omitempty"`   // sorted IDs of the failed claims
	Unjudged []string       `json:"unjudged,omitempty"` // sorted IDs of the claims without a verdict
	Figures  string         `json:"figures,omitempty"`  // key measurements, as text
}

// OutcomeOf summarizes a proof.
func OutcomeOf(build string, p reports.Proof) Outcome {
	o := Outcome{Build: build, Scenario: p.Evidence.Scenario, Started: p.Evidence.Started, Status: p.Status,
		Figures: highlightsOf(p).String()}
	for _, c := range p.Failed() {
		o.Failed = append(o.Failed, c.Claim.ID)
	}
	for _, c := range p.Claims {
		// An informational claim needs no verdict.
		if !c.Satisfied && !c.Claim.Information && !slices.Contains(o.Failed, c.Claim.ID) {
			o.Unjudged = append(o.Unjudged, c.Claim.ID)
		}
	}
	slices.Sort(o.Failed)
	slices.Sort(o.Unjudged)
	return o
}

// String returns the verdict, followed by the IDs of the failed claims.
func (o Outcome) String() string {
	return text.JoinSome(" ", o.Status.Word(), strings.Join(o.Failed, ", "))
}

// annotate adds earlier outcomes to a matrix cell, and marks a known failure. It returns a description of the change
// since the previous outcome, or "" if there is none. n may be nil.
func (n *Night) annotate(cell *matrixCell, tonight Outcome) string {
	if n == nil {
		return ""
	}
	if tonight.Status == reports.StatusFail && n.Expected != nil && n.Expected(tonight) {
		// Show a known failure in the style of a scenario that did not run, so that new failures stand out.
		cell.Word += ", known"
		cell.Class = statusClass(reports.StatusNotRun)
		cell.Why = ""
	}
	for _, o := range n.Earlier {
		if o.Build == tonight.Build && o.Scenario == tonight.Scenario {
			cell.Earlier = append(cell.Earlier, o)
		}
	}
	was := "not in the matrix"
	if len(cell.Earlier) > 0 {
		was = cell.Earlier[0].String()
	}
	cell.New = len(n.Earlier) > 0 && was != tonight.String()
	if !cell.New {
		return ""
	}
	return fmt.Sprintf("%s on %s: %v; was %s", tonight.Scenario, cell.Build, tonight, was)
}
