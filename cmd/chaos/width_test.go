package main

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/text"
)

// unspaced lets tests compare output wherever its lines break.
func unspaced(s string) string { return strings.Join(strings.Fields(s), "") }

func TestRunFits80Columns(t *testing.T) {
	for _, flag := range []string{"--help", "--dry-run"} {
		s := inProcess(t, "run", "--seed", "7", flag)
		if s.code != exitOK {
			t.Fatal(s.err)
		}
		for line := range strings.SplitSeq(s.out, "\n") {
			if text.Width(line) > 80 {
				t.Errorf("%s prints %q", flag, line)
			}
		}
	}
}
