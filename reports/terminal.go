package reports

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// ansi maps each tone to the escape sequence of its colour.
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

func (s screen) wrap(prefix, line string) string { return text.Wrap(prefix, OneLine(line), s.columns) }

// paint colours the first occurrence of word. lines must already be wrapped, because escape sequences have no width.
func (s screen) paint(lines, word, tone string) string {
	if !s.colour {
		return lines
	}
	return strings.Replace(lines, word, ansi[tone]+word+ansiEnd, 1)
}

// maxProblems is how many scenarios a headline explains. The scenarios share the same number of diagnoses.
const maxProblems = 5

// Headline summarizes a run. It lists the scenarios that did not pass with their diagnoses, most severe first. Then
// come the warnings, what was not checked, and totals for lost writes, the longest gap and faults.
func Headline(proofs []Proof) string { return strings.TrimSpace(plainScreen.headline(proofs)) }

// PrintHeadline writes the [Headline] to w, with the same wrapping and colours as [PrintTable].
func PrintHeadline(w io.Writer, proofs []Proof) error {
	if _, err := io.WriteString(w, screenOf(w).headline(proofs)); err != nil {
		return fmt.Errorf("print headline: %w", err)
	}
	return nil
}

func (s screen) headline(proofs []Proof) string {
	var blocks []string
	bad := notPassed(proofs)
	for _, p := range bad[:min(len(bad), maxProblems)] {
		word := p.Status.Word()
		blocks = append(blocks, s.paint(s.wrap("", word+" "+p.Evidence.Name()+": "+p.lead()), word, statusClass(p.Status)))
		failures := p.Failures()
		for _, d := range failures[:min(len(failures), max(1, maxProblems/len(bad)))] {
			blocks = append(blocks, s.paint(d.block("", s.columns), d.Claim, toneBad))
		}
	}
	if more := len(bad) - maxProblems; more > 0 {
		blocks = append(blocks, plural(more, "more scenario")+" did not pass.\n")
	}
	for _, d := range warningsOf(proofs) {
		blocks = append(blocks, s.paint(d.block(warningWord+" ", s.columns), warningWord, toneOpen))
	}
	rest := ""
	for _, what := range notExamined(proofs) {
		rest += s.wrap(notExaminedLabel, what)
	}
	h := highlightsOfAll(proofs)
	for _, line := range []string{h.Loss(), h.Gone(), h.Rest()} {
		if line != "" {
			rest += s.wrap("", line)
		}
	}
	return strings.Join(append(blocks, rest), "\n")
}

// notPassed returns the proofs that failed or are inconclusive, most severe first.
func notPassed(proofs []Proof) []Proof {
	sorted := slices.SortedStableFunc(slices.Values(proofs), worseProof)
	return slices.DeleteFunc(sorted, func(p Proof) bool { return !p.doubtful() })
}
