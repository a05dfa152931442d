package app

import (
	"strings"
	"testing"
)

func TestARowCountsOnce(t *testing.T) {
	words := func(line []byte) []string { return strings.Fields(string(line)) }
	for output, want := range map[string]struct {
		rows    uint64
		unclear bool
	}{
		"id body\na a\nb b": {1, false},
		"a a\nb b\na a":     {2, false},
		"a\na\nb\nb":        {2, false},
		"[ a b a ]":         {2, false},
		"[ a a b b ]":       {1, true},
		"[ a a b b a a ]":   {2, true},
		"a a\nb":            {1, true},
	} {
		rows, unclear := countRows([]byte(output), words, map[string]bool{"a": true, "b": true})
		if rows["a"] != want.rows || unclear != want.unclear {
			t.Errorf("%q: %d rows, unclear: %t; want %v", output, rows["a"], unclear, want)
		}
	}
}
