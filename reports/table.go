package reports

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// Widths of the table. A narrower terminal wraps it.
const (
	minTableWidth = 120
	maxTableWidth = 160
	maxFigures    = 3 // per claim
)

// Tones of verdicts. They are classes in the reports' style sheet.
const (
	toneGood  = "pass"
	toneBad   = "fail"
	toneOpen  = "open"
	toneMuted = "skip"
)

// ansi colours the tones on a terminal.
var ansi = map[string]string{toneGood: "\x1b[32m", toneBad: "\x1b[1;31m", toneOpen: "\x1b[33m", toneMuted: "\x1b[2m"}

const ansiEnd = "\x1b[0m"

// row is one line of the table. tone colours the verdict.
type row struct {
	cells [6]string // scenario, claim, verdict, figures, seed, run again
	tone  string
}

// Detail selects what a table shows.
type Detail bool

// Details.
const (
	Claims Detail = false // every claim
	Brief  Detail = true  // one line for a proof that passed; of others also the claims that are not satisfied
)

// Table is the table of proofs for files and logs, without colours.
func Table(proofs []Proof, d Detail) string { return renderTable(proofs, maxTableWidth, false, d) }

// PrintTable writes the table to w. A terminal gets colours, unless NO_COLOR is set.
func PrintTable(w io.Writer, proofs []Proof, d Detail) error {
	width, colour := maxTableWidth, false
	if f, ok := w.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		colour = os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
		if cols, _, err := term.GetSize(int(f.Fd())); err == nil {
			width = cols
		}
	}
	if _, err := io.WriteString(w, renderTable(proofs, width, colour, d)); err != nil {
		return fmt.Errorf("print table: %w", err)
	}
	return nil
}

func renderTable(proofs []Proof, width int, colour bool, d Detail) string {
	rows := []row{{cells: [6]string{"SCENARIO", "CLAIM", "VERDICT", "FIGURES", "SEED", "RUN AGAIN"}}}
	for _, p := range proofs {
		if d == Brief {
			rows = append(rows, briefRows(p)...)
		} else {
			rows = append(rows, proofRows(p)...)
		}
	}
	w := columnWidths(rows, min(max(width, minTableWidth), maxTableWidth))
	var b strings.Builder
	for i, r := range rows {
		if i > 0 && r.cells[0] != "" && (d == Claims || i == 1) {
			b.WriteString(paint(strings.Repeat("-", sum(w)+2*(len(w)-1)), toneMuted, colour) + "\n")
		}
		b.WriteString(r.line(w, colour) + "\n")
	}
	b.WriteString("\n" + Summary(proofs) + "\n")
	return b.String()
}

// Summary is one line: how many proofs have which status.
func Summary(proofs []Proof) string {
	n := map[Status]int{}
	for _, p := range proofs {
		n[p.Status]++
	}
	var parts []string
	for _, s := range []Status{StatusPass, StatusFail, StatusInconclusive, StatusNotRun} {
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
	return plural(len(proofs), "scenario") + ": " + strings.Join(parts, ", ") + "."
}

// claimRows has a row for each claim, the gravest first, and one for all that an early end left
// without a verdict.
func claimRows(p Proof, d Detail) []row {
	listed, folded := p.shown()
	var open, rest []row
	for _, r := range listed {
		word, tone := verdictWord(r, p.Evidence.NotRun != "")
		line := row{[6]string{"", r.Claim.ID, word, figuresText(r), "", ""}, tone}
		switch {
		case !r.Satisfied:
			open = append(open, line)
		case d == Claims:
			rest = append(rest, line)
		}
	}
	if len(folded) > 0 {
		open = append(open, row{[6]string{"", "(" + plural(len(folded), "claim") + ")", StatusInconclusive.Word(),
			"not judged: the run stopped early", "", ""}, toneOpen})
	}
	return append(open, rest...)
}

// hasOwnReason reports whether the status has a reason that no claim shows.
func hasOwnReason(p Proof) bool {
	return p.Status == StatusNotRun || len(p.Evidence.Errors) > 0 || p.Stopped != "" ||
		p.doubtful() && p.gravity() == gravityNothing
}

func proofRows(p Proof) []row {
	rows := claimRows(p, Claims)
	if t := count(p); t.corrupted > 0 {
		r := row{[6]string{"", "(self-test)", "PASS", selfTestCell(t), "", ""}, toneGood}
		if t.detected < t.corrupted {
			r.cells[2], r.tone = "FAIL", toneBad
		}
		rows = append(rows, r)
	}
	if len(rows) == 0 || hasOwnReason(p) {
		rows = append([]row{{[6]string{"", "(run)", p.Status.Word(), p.Why, "", ""}, statusClass(p.Status)}},
			rows...)
	}
	rows[0].cells[0] = p.Evidence.Name()
	rows[0].cells[4] = strconv.FormatUint(p.Evidence.Seed, 10)
	rows[0].cells[5] = p.Evidence.Command
	return rows
}

func selfTestCell(t tally) string {
	return fmt.Sprintf("%d of %d corruptions detected", t.detected, t.corrupted)
}

// briefRows is one line for a proof, and one for each of its claims that is not satisfied.
func briefRows(p Proof) []row {
	t := count(p)
	var rest []row
	if p.Evidence.NotRun == "" {
		rest = claimRows(p, Brief)
	}
	figures := []string{text.Thousands(p.Ops) + " ops"}
	if t.corrupted > 0 {
		figures = append(figures, selfTestCell(t))
	}
	again := ""
	if p.Status != StatusPass {
		again = p.Evidence.Command
	}
	if hasOwnReason(p) {
		figures = []string{p.Why}
	}
	claims := fmt.Sprintf("%d of %d verified", t.verified+t.expected, t.claims+t.controls)
	first := row{[6]string{p.Evidence.Name(), claims, p.Status.Word(), strings.Join(figures, ", "),
		strconv.FormatUint(p.Evidence.Seed, 10), again},
		statusClass(p.Status)}
	return append([]row{first}, rest...)
}

// verdictWord is the word for a claim's result in tables and reports.
func verdictWord(r ClaimResult, notRun bool) (word, tone string) {
	switch {
	case notRun:
		return "NOT RUN", toneMuted
	case r.Claim.NegativeControl() && r.Satisfied:
		return "FAIL, expected", toneGood
	case r.Claim.NegativeControl():
		return "DID NOT FAIL", toneBad
	case r.Satisfied:
		return "PASS", toneGood
	case r.Claim.Information:
		return "NO, information", toneMuted
	case r.Result.Verdict == check.Fail:
		return "FAIL", toneBad
	}
	return "INCONCLUSIVE", toneOpen
}

// figuresText is the first figures of a claim; without a pass, its code comes first. A claim
// without a verdict shows its reason instead.
func figuresText(r ClaimResult) string {
	var parts []string
	if r.Result.Verdict != check.Pass && r.Result.Code != "" {
		parts = append(parts, r.Result.Code)
	}
	if r.Result.Verdict == check.Inconclusive {
		return strings.Join(append(parts, r.Result.Reason), ": ")
	}
	for _, f := range headline(r.Result) {
		parts = append(parts, figureText(f))
	}
	if len(parts) == 0 {
		return r.Result.Reason
	}
	return strings.Join(parts, ", ")
}

// headline is the figures that tables show: the one that the code names, then the checker's first
// ones.
func headline(r check.Result) []check.Figure {
	figures := measured(r)
	name := strings.ReplaceAll(r.Code, "-", "_")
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

// columnWidths gives each column what it needs, and shortens the widest text columns to fit the
// total.
func columnWidths(rows []row, total int) [6]int {
	var w [6]int
	for _, r := range rows {
		for i, c := range r.cells {
			w[i] = max(w[i], utf8.RuneCountInString(OneLine(c)))
		}
	}
	floor := [6]int{14, 18, 12, 24, 4, 24}
	for sum(w)+2*(len(w)-1) > total {
		widest := -1
		for _, i := range []int{3, 5, 1, 0, 4, 2} {
			if w[i] > floor[i] && (widest < 0 || w[i] > w[widest]) {
				widest = i
			}
		}
		if widest < 0 {
			break
		}
		w[widest]--
	}
	return w
}

func (r row) line(w [6]int, colour bool) string {
	var b strings.Builder
	for i, c := range r.cells {
		cell := text.Ellipsis(OneLine(c), w[i])
		pad := strings.Repeat(" ", max(0, w[i]-utf8.RuneCountInString(cell)))
		if i == 2 && r.tone != "" {
			cell = paint(cell, r.tone, colour)
		}
		b.WriteString(cell + pad)
		if i < len(w)-1 {
			b.WriteString("  ")
		}
	}
	return strings.TrimRight(b.String(), " ")
}

func paint(s, tone string, colour bool) string {
	if !colour || tone == "" {
		return s
	}
	return ansi[tone] + s + ansiEnd
}

func sum(w [6]int) int {
	n := 0
	for _, x := range w {
		n += x
	}
	return n
}

// OneLine makes text of a user, a server or an application safe for one line of a terminal.
func OneLine(s string) string { return strings.ReplaceAll(Printable(s), "\n", " ") }

// Printable replaces control characters other than line ends, and those that reverse the direction
// of text: a bundle may come from anyone, and must not send escape sequences to a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return ' '
		}
		return r
	}, s)
}
