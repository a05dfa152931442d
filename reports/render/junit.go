package render

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
)

type junitSuites struct {
	XMLName xml.Name     `xml:"testsuites"`
	Suites  []junitSuite `xml:"testsuite"`
}

type junitSuite struct {
	Name       string          `xml:"name,attr"`
	Tests      int             `xml:"tests,attr"`
	Failures   int             `xml:"failures,attr"`
	Errors     int             `xml:"errors,attr"`
	Skipped    int             `xml:"skipped,attr"`
	Time       string          `xml:"time,attr"`
	Timestamp  string          `xml:"timestamp,attr"`
	Properties []junitProperty `xml:"properties>property"`
	Cases      []junitCase     `xml:"testcase"`
	Out        string          `xml:"system-out,omitempty"`
}

type junitProperty struct {
	Name  string `xml:"name,attr"`
	Value string `xml:"value,attr"`
}

type junitCase struct {
	Name      string        `xml:"name,attr"`
	ClassName string        `xml:"classname,attr"`
	Failure   *junitProblem `xml:"failure"`
	Error     *junitProblem `xml:"error"`
	Skipped   *junitProblem `xml:"skipped"`
	Out       string        `xml:"system-out,omitempty"`
}

type junitProblem struct {
	Message string `xml:"message,attr"`
	Type    string `xml:"type,attr,omitempty"`
	Text    string `xml:",chardata"`
}

// JUnitXML is the proof as one JUnit suite with a case for each claim and self-test. An
// inconclusive run has an error, and never only passes.
func JUnitXML(p reports.Proof) ([]byte, error) {
	ev := p.Evidence
	s := junitSuite{
		Name: ev.Name(), Time: fmt.Sprintf("%.3f", ev.Seconds),
		Timestamp: ev.Started.UTC().Format("2006-01-02T15:04:05"),
		Properties: []junitProperty{
			{"status", string(p.Status)}, {"seed", fmt.Sprint(ev.Seed)}, {"command", ev.Command},
			{"backend", ev.Env.Backend},
			{"build", ev.Build.Kind + " " + ev.Build.Version}, {"build.digest", ev.Build.Digest},
			{"evidence.digest", p.EvidenceDigest},
		},
		Cases: junitCases(p), Out: p.Why,
	}
	for _, c := range s.Cases {
		s.Tests++
		switch {
		case c.Failure != nil:
			s.Failures++
		case c.Error != nil:
			s.Errors++
		case c.Skipped != nil:
			s.Skipped++
		}
	}
	b, err := xml.MarshalIndent(junitSuites{Suites: []junitSuite{s}}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode junit: %w", err)
	}
	return append([]byte(xml.Header), append(b, '\n')...), nil
}

// junitCases leads with what went wrong. An early end is one error; the claims that it left without
// a verdict are skipped.
func junitCases(p reports.Proof) []junitCase {
	class := p.Evidence.Name()
	var grave, run, rest []junitCase
	for _, r := range p.GravestFirst() {
		c := junitClaim(p, r)
		switch {
		case p.CutOff(r):
			c.Error, c.Skipped = nil, &junitProblem{Message: "Not checked: the run stopped early."}
			rest = append(rest, c)
		case r.Harm() < check.HarmOutage:
			grave = append(grave, c)
		default:
			rest = append(rest, c)
		}
	}
	if p.Stopped != "" {
		_, folded := p.Shown()
		run = append(run, junitCase{Name: "run", ClassName: class,
			Error: &junitProblem{Message: p.Stopped, Type: "stopped-early", Text: reports.FoldedText(folded)}})
	}
	for i, e := range p.Evidence.Errors {
		run = append(run, junitCase{Name: fmt.Sprintf("harness %d", i+1), ClassName: class,
			Error: &junitProblem{Message: e, Type: "harness"}})
	}
	cs := slices.Concat(grave, run, rest)
	for _, d := range p.Warnings() { // JUnit has no warnings, and viewers hide the output of a pass
		cs = append(cs, junitCase{Name: "warning " + diagnosisTitle(d), ClassName: class,
			Skipped: &junitProblem{Message: "Warning: " + d.Observed, Text: junitText(d)}})
	}
	for i, s := range p.Evidence.NotExamined {
		cs = append(cs, junitCase{Name: fmt.Sprintf("not checked %d", i+1), ClassName: class,
			Skipped: &junitProblem{Message: reports.NotExaminedLabel + s}})
	}
	for _, t := range p.SelfTests {
		cs = append(cs, junitSelfTest(class, t))
	}
	if p.Evidence.NotRun != "" && len(cs) == 0 {
		cs = append(cs, junitCase{Name: "run", ClassName: class, Skipped: &junitProblem{Message: p.Evidence.NotRun}})
	}
	if p.Doubtful() && !slices.ContainsFunc(cs, func(c junitCase) bool { return c.Failure != nil || c.Error != nil }) {
		cs = slices.Insert(cs, 0, junitCase{Name: "run", ClassName: class, Error: &junitProblem{Message: p.Why}})
	}
	return cs
}

func junitClaim(p reports.Proof, r reports.ClaimResult) junitCase {
	class, notRun := p.Evidence.Name(), p.Evidence.NotRun
	c := junitCase{Name: r.Claim.ID, ClassName: class, Out: r.Claim.Text}
	problem := &junitProblem{Message: p.Observed(r), Type: r.Result.Code}
	if r.Result.Verdict == check.Fail {
		problem.Text = junitText(p.Diagnose(r)) + "\nPromise: " + r.Result.Promise
	}
	switch {
	case notRun != "":
		c.Skipped = &junitProblem{Message: notRun}
	case r.Satisfied && r.Claim.Information: // CI systems would count a plain test case as a pass
		c.Skipped = &junitProblem{Message: "information only: " + r.Result.Reason}
	case r.Satisfied:
		c.Out += "\n" + r.Result.Reason
	case r.Claim.Information:
		c.Skipped = problem
	case r.Claim.NegativeControl():
		problem.Message = fmt.Sprintf("The negative control did not fail with %q: %s", r.Claim.ExpectCode,
			problem.Message)
		c.Error = problem
	case r.Result.Verdict == check.Fail:
		c.Failure = problem
	default:
		c.Error = problem
	}
	return c
}

func junitText(d reports.Diagnosis) string {
	lines := mapSlice(diagnosisFields(d, check.MaxWitnesses), func(f field) string { return f.label + ": " + f.text })
	return strings.Join(lines, "\n")
}

func junitSelfTest(class string, t reports.SelfTest) junitCase {
	c := junitCase{Name: "self-test " + t.Corruption + " of " + cmp.Or(t.Object, t.Claim), ClassName: class, Out: t.Note}
	switch {
	case t.Skipped:
		c.Skipped = &junitProblem{Message: t.Note}
	case !t.Detected:
		c.Error = &junitProblem{Type: t.Code,
			Message: "The checker did not detect the corrupted history: want " + t.Want + ", got " +
				reports.VerdictWithCode(t.Got, t.Code)}
	}
	return c
}
