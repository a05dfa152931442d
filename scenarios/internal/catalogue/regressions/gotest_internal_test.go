package regressions

import (
	"strings"
	"testing"
)

func TestAFailedTestIsDescribedByItsFirstError(t *testing.T) {
	const events = `
{"Package":"p","Action":"output","Test":"A/b","Output":"    a_test.go:1: a log line\n"}
{"Package":"p","Action":"output","Test":"A/b","Output":"    a_test.go:2: got 1, want 2\n","OutputType":"error"}
{"Package":"p","Action":"output","Test":"A/c","Output":"    a_test.go:3: another\n","OutputType":"error"}
{"Package":"p","Action":"fail"}`
	var result packageResult
	must(t, readResults(strings.NewReader(events), func(p packageResult) error { result = p; return nil }))
	for name, want := range map[string]string{
		"A":   "A (a_test.go:2: got 1, want 2)",
		"A/c": "A/c (a_test.go:3: another)",
		"B":   "B",
	} {
		if got := result.describe(name); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
