package render

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

const (
	maxNameWidth = 26 // a longer name of a claim has a line of its own
	maxFigures   = 3  // per claim
)

// Tones of verdicts. They are classes in the reports' style sheet.
const (
	toneGood  = "pass"
	toneBad   = "fail"
	toneOpen  = "open"
	toneMuted = "skip"
)

// row is a claim in the table.
type row struct {
	word, tone string
	name       string
	lines      []string // each is printed whole
	extras     []string // follow the last line while they fit
}

// Detail selects what a table shows.
type Detail bool

// Details.
const (
	Claims Detail = false // every claim
	Brief  Detail = true  // one line for a proof that passed; of others also the claims that are not satisfied
)

// Table is the table of proofs for files and logs: 80 columns wide, and without colours.
func Table(proofs []reports.Proof, d Detail) string { return plainScreen.table(proofs, d) }

// PrintTable writes the table to w. A terminal gets its own width, and colours unless NO_COLOR is
// set.
func PrintTable(w io.Writer, proofs []reports.Proof, d Detail) error {
	if _, err := io.WriteString(w, screenOf(w).table(proofs, d)); err != nil {
		return fmt.Errorf("print table: %w", err)
	}
	return nil
}

func (s screen) table(proofs []reports.Proof, d Detail) string {
	var b strings.Builder
	heads := s.align("", mapSlice(proofs, scenarioRow))
	for i, p := range proofs {
		b.WriteString(heads[i] + strings.Join(s.align("  ", claimRows(p, d)), ""))
		if p.Evidence.Command != "" && (d == Claims || p.Status != reports.StatusPass) {
			b.WriteString(text.WrapCommand("  run again: ", text.OneLine(p.Evidence.Command), s.columns))
		}
		if d == Claims || i == len(proofs)-1 {
			b.WriteString("\n")
		}
	}
	return b.String() + s.wrap("", Summary(proofs))
}

// align prints each row, in columns that all share.
func (s screen) align(indent string, rows []row) []string {
	var words, names int
	for _, r := range rows {
		words = max(words, len(r.word))
		if n := text.Width(r.name); n <= maxNameWidth {
			names = max(names, n)
		}
	}
	return mapSlice(rows, func(r row) (out string) {
		verdict, name := fmt.Sprintf("%s%-*s  ", indent, words, r.word), text.OneLine(r.name)
		blank := strings.Repeat(" ", len(verdict)+names+2)
		prefix := blank
		if pad := names - text.Width(name); pad >= 0 {
			prefix = verdict + name + blank[:pad+2]
		} else {
			out = s.wrap(verdict, name)
		}
		for _, line := range r.filled(s.columns - len(blank)) {
			out, prefix = out+s.wrap(prefix, line), blank
		}
		return s.colourWord(out, r.word, r.tone)
	})
}

// filled returns the lines with the extras that have room.
func (r row) filled(room int) []string {
	lines := slices.Clone(r.lines)
	if len(lines) == 0 {
		lines = []string{""}
	}
	last := &lines[len(lines)-1]
	for _, extra := range r.extras {
		longer := text.JoinSome(", ", *last, extra)
		if *last != "" && text.Width(longer) > room {
			break
		}
		*last = longer
	}
	return lines
}

// Summary is one line: how many proofs have which status.
func Summary(proofs []reports.Proof) string {
	n := map[reports.Status]int{}
	for _, p := range proofs {
		n[p.Status]++
	}
	var parts []string
	for _, s := range []reports.Status{reports.StatusPass, reports.StatusFail, reports.StatusInconclusive,
		reports.StatusNotRun} {
		if n[s] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n[s], strings.ReplaceAll(string(s), "-", " ")))
		}
		delete(n, s)
	}
	for _, c := range n { // statuses that do not exist
		parts = append(parts, fmt.Sprintf("%d unknown", c))
	}
	if len(parts) == 0 {
		return "No scenario was run."
	}
	if warnings := len(warningsOf(proofs)); warnings > 0 {
		parts = append(parts, "with "+text.Plural(warnings, "warning"))
	}
	return text.Plural(len(proofs), "scenario") + ": " + strings.Join(parts, ", ") + "."
}

func scenarioRow(p reports.Proof) row {
	r := row{word: p.Status.Word(), tone: statusClass(p.Status), name: p.Evidence.Name()}
	t := p.Tally()
	r.extras = []string{fmt.Sprintf("%d of %d verified", t.Verified, t.Claims),
		fmt.Sprintf("seed %d", p.Evidence.Seed), text.Thousands(p.Ops) + " ops"}
	if t.Expected > 0 {
		r.extras = slices.Insert(r.extras, 1, text.Plural(t.Expected, "expected failure"))
	}
	if p.Evidence.Repeats != "" {
		r.extras = slices.Insert(r.extras, 1, "repeated")
	}
	switch {
	case p.Status == reports.StatusFail && len(p.Failed()) > 0: // the claims follow, and the headline has the reason
		if p.EndedEarly() {
			r.extras = slices.Insert(r.extras, 1, "stopped early")
		}
	case hasOwnReason(p):
		r.extras = []string{text.Ellipsis(p.Reason(), reports.MaxQuoted)}
	}
	return r
}

// hasOwnReason reports whether the status has a reason that no claim shows.
func hasOwnReason(p reports.Proof) bool {
	return p.Status == reports.StatusNotRun || len(p.Evidence.Errors) > 0 || p.Stopped != "" ||
		p.Doubtful() && p.WorstHarm() == reports.HarmNone
}

// claimRows begins with the application, and then with the gravest claim. The claims that an early
// end left without a verdict share one row.
func claimRows(p reports.Proof, d Detail) (rows []row) {
	if p.Evidence.NotRun != "" {
		return nil
	}
	listed, folded := p.Shown()
	slices.SortStableFunc(listed, reports.AppFirst)
	for _, r := range listed {
		if d == Claims || !r.Satisfied || len(r.Result.Warnings) > 0 {
			rows = append(rows, claimRow(r))
		}
	}
	if len(folded) > 0 {
		rows = append(rows, row{word: reports.StatusInconclusive.Word(), tone: toneOpen,
			name: "(" + text.Plural(len(folded), "claim") + ")", lines: []string{"not checked: the run stopped early"}})
	}
	if t := p.Tally(); t.Corrupted > 0 && d == Claims {
		r := row{word: "PASS", tone: toneGood, name: "(self-test)",
			lines: []string{fmt.Sprintf("%d of %d corruptions detected", t.Detected, t.Corrupted)}}
		if t.Detected < t.Corrupted {
			r.word, r.tone = "FAIL", toneBad
		}
		rows = append(rows, r)
	}
	return rows
}

// claimRow has each bound beside its value, then other figures. A claim without a verdict shows its
// reason instead.
func claimRow(c reports.ClaimResult) row {
	r := row{name: c.Claim.ID}
	r.word, r.tone = verdictWord(c, false)
	if c.Result.Verdict == check.Inconclusive {
		r.lines = []string{text.JoinSome(": ", c.Result.Code, text.Ellipsis(c.Result.Reason, reports.MaxQuoted))}
		return r
	}
	if n := len(c.Result.Warnings); n > 0 {
		r.lines = []string{text.Plural(n, "warning")}
	}
	if c.Claim.Information && c.Satisfied {
		r.lines = append(r.lines, "information only")
	}
	limits := thresholds(c)
	for _, t := range limits {
		r.lines = append(r.lines, figureText(t.Figure)+" ("+t.Limit()+")")
	}
	if c.IsMeasured() {
		if len(limits) == 0 && !c.Satisfied { // no figure tells what failed
			for _, w := range c.Result.Witnesses {
				r.lines = append(r.lines, text.Ellipsis(text.OneLine(w.Text), reports.MaxQuoted))
			}
		}
		if len(limits) == 0 || c.Result.Verdict == check.Fail {
			r.extras = []string{c.Claim.Text}
		}
		return r
	}
	for _, f := range headline(c.Result) {
		if !slices.ContainsFunc(limits, func(t check.Threshold) bool { return t.Figure == f }) {
			r.extras = append(r.extras, figureText(f))
		}
	}
	return r
}

// thresholds are the bounds of a claim with a verdict, where their figures were measured. Of a
// failed claim they are those that broke.
func thresholds(c reports.ClaimResult) []check.Threshold {
	if c.Result.Verdict == check.Inconclusive || c.Claim.Information {
		return nil
	}
	c.Result.Figures = measured(c.Result)
	all := c.Claim.Spec.Thresholds(c.Result)
	if c.Result.Verdict != check.Fail {
		return all
	}
	all = slices.DeleteFunc(all, check.Threshold.Holds)
	// A rule without a parameter broke. Every checker counts how often, under the name of the code.
	name := figureOfCode(c.Result)
	if n, _ := c.Result.Figure(name); len(all) == 0 && n > 0 && !c.IsMeasured() {
		all = append(all, check.Threshold{Figure: check.Figure{Name: name, Value: n}, Bound: check.AtMost(name, 0)})
	}
	return all
}

// figureOfCode returns the name of the figure that counts the violations with the result's code.
func figureOfCode(r check.Result) string { return strings.ReplaceAll(r.Code, "-", "_") }

// verdictWord is the word for a claim's result in tables and reports.
func verdictWord(r reports.ClaimResult, notRun bool) (word, tone string) {
	switch {
	case notRun:
		return "NOT RUN", toneMuted
	case r.Claim.NegativeControl() && r.Satisfied:
		return "FAIL, expected", toneGood
	case r.Claim.NegativeControl() && r.Result.Verdict == check.Fail:
		return "FAIL, other cause", toneBad
	case r.Claim.NegativeControl() && !r.Stalled():
		return "DID NOT FAIL", toneBad
	case r.Satisfied && r.Claim.Information: // it cannot fail the run, so it is not shown as a pass
		return "INFO", toneMuted
	case r.Satisfied:
		return "PASS", toneGood
	case r.Claim.Information:
		return "NO, information", toneMuted
	case r.Result.Verdict == check.Fail:
		return "FAIL", toneBad
	}
	return "INCONCLUSIVE", toneOpen
}

// headline is the figures that tables show: the one that the code names, then the checker's first
// ones.
func headline(r check.Result) []check.Figure {
	figures := measured(r)
	name := figureOfCode(r)
	slices.SortStableFunc(figures, func(a, b check.Figure) int {
		switch {
		case a.Name == name && b.Name != name:
			return -1
		case b.Name == name && a.Name != name:
			return 1
		}
		return 0
	})
	return figures[:min(len(figures), maxFigures)]
}

// measured leaves out the zeros that only look good: every one of a claim without a verdict, and
// the times that a failed claim did not get to measure.
func measured(r check.Result) []check.Figure {
	return slices.DeleteFunc(slices.Clone(r.Figures), func(f check.Figure) bool {
		isTime := f.Unit == "s" || f.Unit == "ms"
		return f.Value == 0 && (r.Verdict == check.Inconclusive || r.Verdict == check.Fail && isTime)
	})
}

func figureText(f check.Figure) string { return figureName(f) + " " + figureLine(f) }

// figureName is a figure's name for people, without the unit that it may end with.
func figureName(f check.Figure) string {
	return strings.NewReplacer("_", " ", "-", " ").Replace(strings.TrimSuffix(f.Name, "_"+f.Unit))
}
