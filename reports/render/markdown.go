package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// IndexSummary is the index as Markdown, for places that show no HTML page, such as the summary of
// a CI job. The verdict comes first, and claims are listed only if they do not hold.
func IndexSummary(x reports.Index) []byte {
	p := newIndexPage(x)
	var b strings.Builder
	title := "Chaos run"
	if p.Build.Kind != "" {
		title = p.Build.Kind + " " + p.Build.Version
	}
	_, _ = fmt.Fprintf(&b, "## %s: %s\n\n", markdownText(title), markdownText(p.Summary)) // a Builder never fails
	for _, f := range p.Families {
		_, _ = fmt.Fprintf(&b, "- %s **%s**: %s\n\n", markdownText(f.Word), f.Title, markdownText(f.Figure))
	}
	if p.Clients != "" {
		b.WriteString(markdownText(p.Clients) + "\n\n")
	}
	for _, s := range []string{p.Lead, p.Highlights.String()} {
		if s != "" {
			_, _ = fmt.Fprintf(&b, "**%s**\n\n", markdownText(s))
		}
	}
	for _, d := range slices.Concat(p.Failures[:min(len(p.Failures), maxProblems)], p.Warnings) {
		b.WriteString(markdownDiagnosis(d))
	}
	for _, s := range p.NotExamined {
		_, _ = fmt.Fprintf(&b, "%s%s\n\n", reports.NotExaminedLabel, markdownText(s))
	}
	b.WriteString("| | Scenario | Result |\n|---|---|---|\n")
	for _, r := range slices.Concat(p.Rows, p.Controls) {
		_, _ = fmt.Fprintf(&b, "| %s | %s | %s |\n", markdownText(r.Word), markdownText(r.Name), markdownResult(r))
	}
	_, _ = fmt.Fprintf(&b, "\nRun %s, seed %d: <code>%s</code>\n", markdownText(p.Info.ID), p.Info.Seed,
		markdownText(p.Info.Command))
	return []byte(b.String())
}

func markdownDiagnosis(d diagnosisView) string {
	s := fmt.Sprintf("### %s %s\n\n", d.Word, markdownText(diagnosisTitle(d.Diagnosis)))
	for _, f := range diagnosisFields(d.Diagnosis, reports.ShownEvidence) {
		s += fmt.Sprintf("- **%s:** %s\n", f.label, markdownText(f.text))
	}
	return s + "\n"
}

// markdownResult is the last cell of a scenario's row.
func markdownResult(r indexRow) string {
	if r.Status == reports.StatusPass {
		return markdownText(r.Highlights.String())
	}
	lines := []string{markdownText(r.Reason)}
	for _, c := range r.Claims {
		if !c.Satisfied && r.Status != reports.StatusNotRun {
			lines = append(lines, markdownText(fmt.Sprintf("%s: %s %s", c.Word, c.Claim.Text, c.Result.Reason)))
		}
	}
	if r.Command != "" {
		lines = append(lines, "<code>"+markdownText(r.Command)+"</code>")
	}
	return strings.Join(lines, "<br>")
}

// markdownText escapes text from outside, and keeps it on one line within one cell.
func markdownText(s string) string {
	return markdownEscapes.Replace(strings.Join(strings.Fields(text.Printable(s)), " "))
}

// GitHub takes the text between two dollar signs, as in $JS.API and $KV, for a formula.
var markdownEscapes = strings.NewReplacer(`\`, `\\`, "|", `\|`, "`", "\\`", "*", `\*`, "_", `\_`, "[", `\[`, "]", `\]`,
	"~", `\~`, "!", `\!`, "$", `\$`, "&", "&amp;", "<", "&lt;", ">", "&gt;")
