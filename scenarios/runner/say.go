package runner

import (
	"io"
	"strings"

	format "github.com/unibus/unibus/reports/text"
)

// printWrapped prints lines after prefix, wrapped to the width of w.
func printWrapped(w io.Writer, prefix, lines string) {
	_, _ = io.WriteString(w, wrapText(w, prefix, lines))
}

// wrapText returns the text that [printWrapped] prints. Lines after the first are indented by the width of prefix.
func wrapText(w io.Writer, prefix, lines string) (s string) {
	columns, _ := format.Columns(w)
	for line := range strings.SplitSeq(format.Printable(lines), "\n") {
		if format.Width(prefix+line) <= columns { // keep the spacing: the line may be a table row
			s += strings.TrimRight(prefix+line, " ") + "\n"
		} else {
			s += format.Wrap(prefix, line, columns)
		}
		prefix = strings.Repeat(" ", format.Width(prefix))
	}
	return s
}
