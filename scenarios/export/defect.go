package export

import (
	_ "embed" // for the template
	"fmt"
	"io"
	"strings"
	"text/template"

	"github.com/unibus/unibus/reports/text"
)

//go:embed defect.md.tmpl
var defectTemplate string

// Defect is a bug report in the format of nats-server's issue template. It is made from a finding (the saved plan of a
// failed run), which is untrusted input, so every field is rendered as plain text.
type Defect struct {
	Observed, Expected string
	Versions           []string // of the server, the client and this program
	Configuration      []string
	Steps              []string
	Script             bool     // Steps lists every request, not only the faults
	Errors             []string // the nodes' last warnings and errors
	Known              string   // the known bug that the finding matches, or ""
	Finding            string   // the content of the finding's file
}

// Write writes the report in Markdown.
func (d Defect) Write(w io.Writer) error {
	t, err := template.New("").Funcs(template.FuncMap{"text": codeBlock, "lines": func(lines []string) string {
		return codeBlock(strings.Join(lines, "\n"))
	}}).Parse(defectTemplate)
	if err != nil {
		return fmt.Errorf("parse the template: %w", err)
	}
	return t.Execute(w, d)
}

// codeBlock wraps text in a Markdown code block, with a fence long enough that the text cannot close it.
func codeBlock(code string) string {
	fence := "```"
	for strings.Contains(code, fence) {
		fence += "`"
	}
	return fence + "text\n" + strings.TrimRight(text.Printable(code), "\n") + "\n" + fence
}
