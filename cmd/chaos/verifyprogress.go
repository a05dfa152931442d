package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/reports/text"
)

// verifyProgress shows which bundle is being verified. On a terminal it uses a single line, which is erased before
// a result is printed. Otherwise it prints a line for each bundle, unless there is only one.
type verifyProgress struct {
	w            io.Writer
	columns      int
	erase        bool // w is a terminal on which a line can be overwritten
	begun, total int
}

func newVerifyProgress(w io.Writer, total int) *verifyProgress {
	columns, terminal := text.Columns(w)
	return &verifyProgress{w: w, columns: columns, erase: terminal && os.Getenv("TERM") != "dumb", total: total}
}

// begin announces the bundle in dir, and returns a function to call before printing its result. Write errors are
// ignored, since they do not affect the result.
func (p *verifyProgress) begin(dir string) (done func()) {
	p.begun++
	line := fmt.Sprintf("verifying %d of %d: %s", p.begun, p.total, text.OneLine(filepath.Base(dir)))
	if !p.erase {
		if p.total > 1 {
			_, _ = fmt.Fprintln(p.w, line)
		}
		return func() {}
	}
	line = text.Ellipsis(line, p.columns-1)
	_, _ = fmt.Fprint(p.w, line)
	return func() { _, _ = fmt.Fprint(p.w, "\r"+strings.Repeat(" ", text.Width(line))+"\r") }
}
