package render

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// field is one labelled part of a diagnosis.
type field struct{ label, text string }

const labelLedTo = "Led to"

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
	all = append(all, field{labelLedTo, text.SomeOf(d.Consequences)}, field{"Fix", d.Fix})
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
	return text.Wrap(prefix, text.OneLine(diagnosisTitle(d)), columns) +
		formatFields(diagnosisFields(d, reports.ShownEvidence), columns)
}

func formatFields(fields []field, columns int) (lines string) {
	for _, f := range fields {
		lines += text.Wrap(fieldLabel(f.label), text.Ellipsis(text.OneLine(f.text), maxField), columns)
	}
	return lines
}

func fieldLabel(label string) string { return fmt.Sprintf("  %-10s", label) }

// A distinctFailure is a diagnosis, and the other claims that failed in the same way. A scenario that repeats a fault
// has the same claim once for each round, and one bug fails them all.
type distinctFailure struct {
	reports.Diagnosis

	alike []string // claim IDs
}

// claimsToDiagnose returns the failed claims, without the negative controls if any other claim has failed. A control
// expects something wrong on purpose, so its evidence would send the reader after a bug that does not exist.
func claimsToDiagnose(p reports.Proof) []reports.ClaimResult {
	isControl := func(r reports.ClaimResult) bool { return r.Claim.NegativeControl() }
	if promises := slices.DeleteFunc(p.Failed(), isControl); len(promises) > 0 {
		return promises
	}
	return p.Failed()
}

// countPattern matches a number that is a word of its own, unlike the digits in the names "n1" and "load-2".
var countPattern = regexp.MustCompile(`(^|\s)\d+(,\d{3})*\b`)

// distinctFailures returns the proof's failures in their order. It merges the failures that have the same code, and
// whose observations differ at most in their counts.
func distinctFailures(p reports.Proof) (all []distinctFailure) {
	for _, d := range mapSlice(claimsToDiagnose(p), p.Diagnose) {
		i := slices.IndexFunc(all, func(f distinctFailure) bool {
			sameWords := countPattern.ReplaceAllString(f.Observed, "") == countPattern.ReplaceAllString(d.Observed, "")
			return f.Code == d.Code && sameWords && f.Fix == d.Fix && slices.Equal(f.Output, d.Output)
		})
		if i < 0 {
			all = append(all, distinctFailure{Diagnosis: d})
		} else {
			all[i].alike = append(all[i].alike, d.Claim)
		}
	}
	return all
}

func (f distinctFailure) fields() []field {
	fields := diagnosisFields(f.Diagnosis, reports.ShownEvidence)
	if also := f.also(); also != "" {
		fields = append(fields, field{"Also", also})
	}
	return fields
}

// also returns a sentence about the claims that failed in the same way, or "".
func (f distinctFailure) also() string {
	if len(f.alike) == 0 {
		return ""
	}
	return text.SomeOf(f.alike) + " failed in the same way."
}
