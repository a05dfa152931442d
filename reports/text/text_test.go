package text_test

import (
	"testing"

	"github.com/unibus/unibus/reports/text"
)

func TestEllipsisCutsBetweenWords(t *testing.T) {
	for s, want := range map[string]string{
		"no leader for streams":  "no leader for…",
		"no leader for a stream": "no leader for a…",
		"a 0123456789abcdefgh":   "a 0123456789abc…",
		"ééééééééééééééééé":      "ééééééééééééééé…",
		"short":                  "short",
	} {
		if got := text.Ellipsis(s, 16); got != want {
			t.Errorf("%q is cut to %q, want %q", s, got, want)
		}
	}
}
