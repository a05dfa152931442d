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

// Headline summarizes a run. It lists the scenarios that did not pass with their diagnoses, most severe first. Then
// come the warnings, what was not checked, and totals for lost writes, the longest gap and faults.
func Headline(proofs []reports.Proof) string { return strings.TrimSpace(plainScreen.headline(proofs)) }

// PrintHeadline writes the [Headline] to w, with the same wrapping and colours as [PrintTable].
func PrintHeadline(w io.Writer, proofs []reports.Proof) error {
	if _, err := io.WriteString(w, screenOf(w).headline(proofs)); err != nil {
		return fmt.Errorf("print headline: %w", err)
	}
	return nil
}

func (s screen) headline(proofs []reports.Proof) string {
	var blocks []string
	bad := reports.NotPassed(proofs)
	for _, proof := range bad[:min(len(bad), maxProblems)] {
		word := proof.Status.Word()
		// lead is the reason for the status, and statusClass is its tone.
		blocks = append(blocks,
			s.colourWord(s.wrap("", word+" "+proof.Evidence.Name()+": "+lead(proof)), word, statusClass(proof.Status)))
		failures := proof.Failures()
		for _, diagnosis := range failures[:min(len(failures), max(1, maxProblems/len(bad)))] {
			blocks = append(blocks, s.colourWord(formatBlock(diagnosis, "", s.columns), diagnosis.Claim, toneBad))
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
	// The lines are lost writes, messages that were removed as expected, and gaps and faults.
	for _, line := range []string{totals.Loss(), totals.Gone(), totals.Rest()} {
		if line != "" {
			rest += s.wrap("", line)
		}
	}
	return strings.Join(append(blocks, rest), "\n")
}
