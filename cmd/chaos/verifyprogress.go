package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/text"
)

// verifyProgress says which bundle is being verified. A log gets a line for each of several. A terminal has
// one line, which is erased before any result is printed.
type verifyProgress struct {
	w            io.Writer
	columns      int
	erase        bool
	begun, total int
}

func newVerifyProgress(w io.Writer, total int) *verifyProgress {
	columns, terminal := text.Columns(w)
	return &verifyProgress{w: w, columns: columns, erase: terminal && os.Getenv("TERM") != "dumb", total: total}
}

// begin announces the next bundle. Progress that cannot be written changes no result.
func (p *verifyProgress) begin(dir string) (done func()) {
	p.begun++
	line := fmt.Sprintf("verifying %d of %d: %s", p.begun, p.total, reports.OneLine(filepath.Base(dir)))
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
