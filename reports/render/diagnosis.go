package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// field is one labelled part of a diagnosis.
type field struct{ label, text string }

// diagnosisFields returns the non-empty parts of d, with at most maxWitnesses witnesses. It omits a witness whose text
// is already in d.Observed.
func diagnosisFields(d reports.Diagnosis, maxWitnesses int) []field {
	all := []field{{"Expected", d.Expected}, {"Fault", d.Fault}, {"Caused by", d.Follows}, {"Observed", d.Observed}}
	for _, w := range d.Evidence[:min(maxWitnesses, len(d.Evidence))] {
		if strings.Contains(d.Observed, w.Text) {
			continue
		}
		if w.At > 0 {
			w.Text = text.Stamp(w.At) + " " + w.Text
		}
		all = append(all, field{"Evidence", w.Text})
	}
	all = slices.Compact(all) // drops a witness that repeats the previous one
	for _, line := range d.Output {
		all = append(all, field{"Output", line})
	}
	all = append(all, field{"Led to", text.SomeOf(d.Consequences)}, field{"Fix", d.Fix})
	return slices.DeleteFunc(all, func(f field) bool { return f.text == "" })
}

func diagnosisTitle(d reports.Diagnosis) string { return d.Claim + " (" + d.Code + ")" }

// DiagnosisText formats a diagnosis for the terminal.
func DiagnosisText(d reports.Diagnosis) string {
	return strings.TrimSpace(formatBlock(d, "", text.DefaultColumns))
}

// maxField is how many characters of a field the terminal shows.
const maxField = 800

// formatBlock formats d as wrapped lines, with prefix before the title.
func formatBlock(d reports.Diagnosis, prefix string, columns int) string {
	s := text.Wrap(prefix, text.OneLine(diagnosisTitle(d)), columns)
	for _, f := range diagnosisFields(d, reports.ShownEvidence) {
		s += text.Wrap(fmt.Sprintf("  %-10s", f.label), text.Ellipsis(text.OneLine(f.text), maxField), columns)
	}
	return s
}
