package reports

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Night is what the page of a nightly [Matrix] shows beside the proofs.
type Night struct {
	Problems []string  // why the night is red; none for a green one
	Earlier  []Outcome // of other nights, the latest first
	// Expected reports whether a build is known to fail in this way. It may be nil.
	Expected func(Outcome) bool
	Beside   []Beside
}

// Outcome is what is kept of one scenario on one build.
type Outcome struct {
	Build    string    `json:"build"`
	Scenario string    `json:"scenario"`
	Started  time.Time `json:"started"`
	Status   Status    `json:"status"`
	Failed   []string  `json:"failed,omitempty"`   // IDs of claims, sorted
	Unjudged []string  `json:"unjudged,omitempty"` // the same of claims without a verdict
	Figures  string    `json:"figures,omitempty"`  // for people
}

// OutcomeOf sums a proof up.
func OutcomeOf(build string, p Proof) Outcome {
	o := Outcome{Build: build, Scenario: p.Evidence.Scenario, Started: p.Evidence.Started, Status: p.Status,
		Figures: highlightsOf(p).String()}
	for _, c := range p.Failed() {
		o.Failed = append(o.Failed, c.Claim.ID)
	}
	for _, c := range p.Claims {
		if !c.Satisfied && !c.Claim.Information && !slices.Contains(o.Failed, c.Claim.ID) {
			o.Unjudged = append(o.Unjudged, c.Claim.ID)
		}
	}
	slices.Sort(o.Failed)
	slices.Sort(o.Unjudged)
	return o
}

// String is the verdict, with the claims that failed.
func (o Outcome) String() string {
	return joinSome(" ", o.Status.Word(), strings.Join(o.Failed, ", "))
}

// annotate adds the earlier nights to a cell. It returns what is new about it, or "".
func (n *Night) annotate(c *matrixCell, tonight Outcome) string {
	if n == nil {
		return ""
	}
	if tonight.Status == StatusFail && n.Expected != nil && n.Expected(tonight) {
		c.Word, c.Class, c.Why = c.Word+", known", statusClass(StatusNotRun), ""
	}
	for _, o := range n.Earlier {
		if o.Build == tonight.Build && o.Scenario == tonight.Scenario {
			c.Earlier = append(c.Earlier, o)
		}
	}
	was := "not in the matrix"
	if len(c.Earlier) > 0 {
		was = c.Earlier[0].String()
	}
	c.New = len(n.Earlier) > 0 && was != tonight.String()
	if !c.New {
		return ""
	}
	return fmt.Sprintf("%s on %s: %v; was %s", tonight.Scenario, c.Build, tonight, was)
}
