package checkformat

import (
	_ "embed"
	"html/template"
	"io"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/checkup"
)

//go:embed page.html.tmpl
var pageTemplate string

// unfolded is how many lines of a list show before a click.
const unfolded = 8

// Classes of the stylesheet.
var (
	statusClasses   = map[Status]string{OK: "pass", Warning: "open", Critical: "fail", Unknown: "open"}
	severityClasses = map[checkup.Severity]string{checkup.Critical: "fail", checkup.Warning: "open", checkup.Note: "skip"}
)

// HTML writes one page with all evidence. It has no script, and loads nothing.
func HTML(w io.Writer, r *checkup.Report, now time.Time) error {
	page, err := template.New("").Funcs(template.FuncMap{
		"style": reports.Stylesheet, "line": reports.OneLine, "number": text.Thousands, "parts": parts,
		"class":    func(s checkup.Severity) string { return severityClasses[s] },
		"unfolded": func(lines []string) int { return min(len(lines), unfolded) },
		"command":  func(s string) string { return text.WrapCommand("", reports.OneLine(s), 100) },
		"split":    strings.Split,
		"odd":      func(i int) bool { return i%2 == 1 },
	}).Parse(pageTemplate)
	if err != nil {
		return err
	}
	return page.Execute(w, struct {
		*checkup.Report
		Name, Class string
		Now         time.Time
	}{r, item(r), statusClasses[StatusOf(r, checkup.Warning)], now.UTC()})
}
