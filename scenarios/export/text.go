package export

import (
	"regexp"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// oneLine reduces s to one line of printable text that is safe in a Go comment. It also removes byte-order marks,
// which Go source must not contain.
func oneLine(s string) string {
	return strings.Join(strings.Fields(text.Printable(strings.ReplaceAll(s, "\ufeff", ""))), " ")
}

// markup matches the characters that are Markdown syntax anywhere in a line, or at its start. A leading ':' is
// included because a GitHub Actions job that prints the file would take a line starting with "::" for a command.
var markup = regexp.MustCompile("[][\\\\|`*_~!$]|^[-+#=:]")

var htmlEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// escapeMarkdown escapes s so that it renders as plain text at any position in a Markdown line.
func escapeMarkdown(s string) string {
	return htmlEscaper.Replace(markup.ReplaceAllString(oneLine(s), `\$0`))
}
