package subject_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/subject"
)

func TestIntersect(t *testing.T) {
	for _, c := range [][3]string{
		{"a.>", "a.b.c", "a.b.c"}, {"a.*", "*.b", "a.b"}, {"*.*.c", "a.>", "a.*.c"}, {">", "a.>", "a.>"}, {"a", "a", "a"},
		{"a.>", "a", ""}, {"a.*", "a.b.c", ""}, {"a.b", "a.c", ""}, {"a*", "ab", ""},
	} {
		for _, pair := range [][2]string{{c[0], c[1]}, {c[1], c[0]}} {
			if got, ok := subject.Intersect(pair[0], pair[1]); ok != (c[2] != "") || ok && got != c[2] {
				t.Errorf("%s and %s share %q (%t), want %q", pair[0], pair[1], got, ok, c[2])
			}
		}
	}
}

func TestValid(t *testing.T) {
	for s, want := range map[string]bool{
		"a": true, "a.*.>": true, "": false, "a..b": false, "a.>.b": false, "a b": false,
	} {
		if subject.Valid(s) != want {
			t.Errorf("%q is valid: %t", s, !want)
		}
	}
}

func TestFillReplacesOnlyWholeTokens(t *testing.T) {
	if got := subject.Fill("a*.*.>", "x"); got != "a*.x.x" {
		t.Error(got)
	}
}

func TestBroadest(t *testing.T) {
	if got := subject.Broadest([]string{"a.b", "a.>", "c", "a.>"}); !slices.Equal(got, []string{"a.>", "c"}) {
		t.Error(got)
	}
}
