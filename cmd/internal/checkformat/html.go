package checkformat

import (
	_ "embed"
	"html/template"
	"io"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/checkup"
)

//go:embed page.html.tmpl
var pageTemplate string

// visibleLines is the number of lines of a list that are shown before the reader expands it.
const visibleLines = 8

// CSS classes from [render.Stylesheet], which names them after the results of a test run.
var (
	statusClasses   = map[Status]string{OK: "pass", Warning: "open", Critical: "fail", Unknown: "open"}
	severityClasses = map[checkup.Severity]string{checkup.Critical: "fail", checkup.Warning: "open", checkup.Note: "skip"}
)

// HTML writes the report as a self-contained page with all evidence. The page has no scripts and
// loads no resources. now is shown as the time of the check, unless the report comes from an
// archive.
func HTML(w io.Writer, r *checkup.Report, now time.Time) error {
	page, err := template.New("").Funcs(template.FuncMap{
		"style": render.Stylesheet, "line": text.OneLine, "number": text.Thousands, "parts": coverageRows,
		"class":    func(s checkup.Severity) string { return severityClasses[s] },
		"unfolded": func(lines []string) int { return min(len(lines), visibleLines) }, // number of visible lines
		"command":  func(s string) string { return text.WrapCommand("", text.OneLine(s), 100) },
		// Advice has commands in backquotes. The template splits it there, and shows the odd parts as code.
		"split": strings.Split,
		"odd":   func(i int) bool { return i%2 == 1 },
	}).Parse(pageTemplate)
	if err != nil {
		return err
	}
	const failOn = checkup.Warning // notes do not affect the overall status
	return page.Execute(w, struct {
		*checkup.Report
		Name, Class string
		Now         time.Time
	}{Report: r, Name: itemName(r), Class: statusClasses[StatusOf(r, failOn)], Now: now.UTC()})
}
