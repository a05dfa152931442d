package runner

import (
	"io"
	"strings"

	"github.com/unibus/unibus/reports"
	format "github.com/unibus/unibus/reports/text"
)

// say prints lines behind a prefix, in the width of the output.
func say(w io.Writer, prefix, lines string) { _, _ = io.WriteString(w, wrapped(w, prefix, lines)) }

func wrapped(w io.Writer, prefix, lines string) (s string) {
	columns, _ := format.Columns(w)
	for line := range strings.SplitSeq(reports.Printable(lines), "\n") {
		if format.Width(prefix+line) <= columns { // it may be the row of a table
			s += strings.TrimRight(prefix+line, " ") + "\n"
		} else {
			s += format.Wrap(prefix, line, columns)
		}
		prefix = strings.Repeat(" ", format.Width(prefix))
	}
	return s
}
