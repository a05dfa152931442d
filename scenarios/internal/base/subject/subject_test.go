package subject_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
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
	if got := subject.FillWildcards("a*.*.>", "x"); got != "a*.x.x" {
		t.Error(got)
	}
}

func TestBroadest(t *testing.T) {
	if got := subject.RemoveCovered([]string{"a.b", "a.>", "c", "a.>"}); !slices.Equal(got, []string{"a.>", "c"}) {
		t.Error(got)
	}
}

func TestMatchersAgreeWithTheServer(t *testing.T) {
	tokens := []string{"a", "b", "a*", "*", ">", ""}
	all := slices.Clone(tokens)
	for i := 0; strings.Count(all[i], ".") < 3; i++ {
		for _, token := range tokens {
			all = append(all, all[i]+"."+token)
		}
	}
	all = slices.DeleteFunc(all, func(s string) bool {
		if subject.Valid(s) != server.IsValidSubject(s) {
			t.Errorf("Valid(%q) is %t", s, subject.Valid(s))
		}
		return !server.IsValidSubject(s)
	})
	for _, filter := range all {
		for _, s := range all {
			covers := server.SubjectMatchesFilter(s, filter)
			if subject.Covers(filter, s) != covers || !subject.HasWildcard(s) && history.Matches(filter, s) != covers {
				t.Fatalf("%s covers %s: the server says %t", filter, s, covers)
			}
			if _, both := subject.Intersect(filter, s); both != server.SubjectsCollide(filter, s) {
				t.Fatalf("%s and %s overlap: the server says %t", filter, s, !both)
			}
		}
	}
}
