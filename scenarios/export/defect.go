package export

import (
	_ "embed" // for the template
	"fmt"
	"io"
	"strings"
	"text/template"

	"github.com/unibus/unibus/reports"
)

//go:embed defect.md.tmpl
var defectTemplate string

// A Defect is a finding in the form of nats-server's issue template. A finding may come from anyone,
// so each field is shown as plain text.
type Defect struct {
	Observed, Expected string
	Versions           []string // of the server, the client and this program
	Configuration      []string
	Steps              []string
	Script             bool     // the steps have all requests too
	Errors             []string // the nodes' last ones
	Known              string   // the known bug that it shows; "" for none
	Finding            string   // the content of its file
}

// Write writes the report in Markdown.
func (d Defect) Write(w io.Writer) error {
	t, err := template.New("").Funcs(template.FuncMap{"text": fenced, "lines": func(lines []string) string {
		return fenced(strings.Join(lines, "\n"))
	}}).Parse(defectTemplate)
	if err != nil {
		return fmt.Errorf("parse the template: %w", err)
	}
	return t.Execute(w, d)
}

// fenced makes a block of code that the text cannot end.
func fenced(text string) string {
	fence := "```"
	for strings.Contains(text, fence) {
		fence += "`"
	}
	return fence + "text\n" + strings.TrimRight(reports.Printable(text), "\n") + "\n" + fence
}
