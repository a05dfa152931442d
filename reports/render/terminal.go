package render

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// This file prints the summary at the end of a run, wrapped and coloured for a terminal. Its input is one
// [reports.Proof] for each scenario, which holds the scenario's verdicts and a diagnosis for each failure.

// ansi maps each tone to the escape sequence of its colour: green, bold red, yellow and dim.
var ansi = map[string]string{toneGood: "\x1b[32m", toneBad: "\x1b[1;31m", toneOpen: "\x1b[33m", toneMuted: "\x1b[2m"}

const ansiEnd = "\x1b[0m"

// A screen describes the width and colour support of an output.
type screen struct {
	columns int
	colour  bool
}

var plainScreen = screen{columns: text.DefaultColumns}

func screenOf(w io.Writer) screen {
	columns, terminal := text.Columns(w)
	return screen{columns, terminal && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"}
}

func (s screen) wrap(prefix, line string) string {
	return text.Wrap(prefix, text.OneLine(line), s.columns)
}

// colourWord colours the first occurrence of word. lines must already be wrapped, because escape sequences have no
// width.
func (s screen) colourWord(lines, word, tone string) string {
	if !s.colour {
		return lines
	}
	return strings.Replace(lines, word, ansi[tone]+word+ansiEnd, 1)
}

// maxProblems is how many scenarios a headline explains. It is also the budget of diagnoses, which is divided among the
// scenarios, although each gets at least one.
const maxProblems = 5

// Headline summarizes a run. It lists the scenarios that did not pass with their diagnoses. Then come the warnings,
// what was not checked, and totals for lost writes, the longest gap and faults. The most severe failure comes last, so
// that it has not scrolled off the screen when the run ends.
func Headline(proofs []reports.Proof) string {
	return strings.TrimSpace(plainScreen.headline(proofs, func(p reports.Proof) string { return p.Evidence.Command }))
}

// PrintHeadline writes the [Headline] to w, with the same wrapping and colours as [PrintTable]. nextCommand suggests
// what to run after a failure.
func PrintHeadline(w io.Writer, proofs []reports.Proof, nextCommand func(failed reports.Proof) string) error {
	if _, err := io.WriteString(w, screenOf(w).headline(proofs, nextCommand)); err != nil {
		return fmt.Errorf("print headline: %w", err)
	}
	return nil
}

func (s screen) headline(proofs []reports.Proof, nextCommand func(reports.Proof) string) string {
	var blocks []string
	bad := reports.NotPassed(proofs)
	gravest, hasFailure := reports.Gravest(proofs)
	for _, proof := range bad[:min(len(bad), maxProblems)] {
		word := proof.Status.Word()
		// lead is the reason for the status, and statusClass is its tone.
		heading := word + " " + proof.Evidence.Name() + ": " + lead(proof)
		failures := distinctFailures(proof)
		shown := max(1, maxProblems/len(bad))
		if hasFailure && proof.Evidence.Name() == gravest.Evidence.Name() && len(failures) > 0 {
			_, failures = splitConsequences(failures) // the closing block has the first failure and its consequences
			shown--
			if len(bad) > 1 { // or the next scenario's diagnosis would seem to belong to this heading
				heading += ` See "In short" below.`
			}
		}
		blocks = append(blocks, s.colourWord(s.wrap("", heading), word, statusClass(proof.Status)))
		for _, f := range failures[:min(len(failures), shown)] {
			block := text.Wrap("", text.OneLine(diagnosisTitle(f.Diagnosis)), s.columns) + formatFields(f.fields(), s.columns)
			blocks = append(blocks, s.colourWord(block, f.Claim, toneBad))
		}
	}
	if more := len(bad) - maxProblems; more > 0 {
		blocks = append(blocks, text.Plural(more, "more scenario")+" did not pass.\n")
	}
	for _, diagnosis := range warningsOf(proofs) {
		blocks = append(blocks, s.colourWord(formatBlock(diagnosis, warningWord+" ", s.columns), warningWord, toneOpen))
	}
	rest := ""
	for _, what := range notExamined(proofs) {
		rest += s.wrap(reports.NotExaminedLabel, what)
	}
	totals := highlightsOfAll(proofs)
	// The lines are the application's results, lost writes, messages that were removed as expected, and gaps and faults.
	for _, line := range []string{totals.Application(), totals.Loss(), totals.Gone(), totals.Rest()} {
		if line != "" {
			rest += s.wrap("", line)
		}
	}
	if rest != "" {
		blocks = append(blocks, rest)
	}
	if hasFailure {
		blocks = append(blocks, s.closingBlock(gravest, nextCommand(gravest))+"\n")
	}
	return strings.Join(blocks, "\n")
}

// maxConsequences is how many consequences of a failure the closing block describes.
const maxConsequences = 3

// splitConsequences divides the failures after the first into consequences of the first, and the others.
func splitConsequences(failures []distinctFailure) (consequences, others []distinctFailure) {
	for _, f := range failures[1:] {
		if f.Follows == failures[0].Claim && len(consequences) < maxConsequences {
			consequences = append(consequences, f)
		} else {
			others = append(others, f)
		}
	}
	return consequences, others
}

// closingBlock describes the first failure of p and its consequences, and suggests the command next.
func (s screen) closingBlock(p reports.Proof, next string) string {
	failures := distinctFailures(p)
	first := failures[0]
	consequences, _ := splitConsequences(failures)
	var fields []field
	for _, f := range first.fields() {
		if f.label != labelLedTo || len(consequences) == 0 {
			fields = append(fields, f)
			continue
		}
		for _, c := range consequences { // in place of their mere IDs
			fields = append(fields, field{labelLedTo, diagnosisTitle(c.Diagnosis) + ": " + c.Observed})
		}
	}
	title := "In short, " + p.Evidence.Name() + " failed " + diagnosisTitle(first.Diagnosis) + ":"
	block := s.colourWord(s.wrap("", title), first.Claim, toneBad) + formatFields(fields, s.columns)
	if next != "" { // not wrapped, so that it can be copied
		block += fieldLabel("Next") + text.OneLine(next) + "\n"
	}
	return block
}
