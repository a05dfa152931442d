package export

import (
	"regexp"
	"strings"

	"github.com/unibus/unibus/reports"
)

// oneLine makes text fit for a comment in Go, which must have no byte-order mark.
func oneLine(s string) string {
	return strings.Join(strings.Fields(reports.Printable(strings.ReplaceAll(s, "\ufeff", ""))), " ")
}

// markup matches what Markdown reads within a line, and at its start. There "::" is also a command to a
// GitHub workflow that prints the file.
var markup = regexp.MustCompile("[][\\\\|`*_~!$]|^[-+#=:]")

var entities = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// markdown makes text stay text, anywhere on a line.
func markdown(s string) string { return entities.Replace(markup.ReplaceAllString(oneLine(s), `\$0`)) }
