package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	said := func(text string) event { return event{"output", "p", "TestA", text + "\n"} }
	end := func(action string) event { return event{action, "p", "TestA", ""} }
	for name, c := range map[string]struct {
		events []event
		want   string
		err    error
	}{
		"a pass": {[]event{said("a log line"), end("pass"), {"output", "p", "", "PASS\n"}, {"output", "p", "", "ok p\n"}},
			"ok p\n1 passed, 0 failed, 0 skipped\n", nil},
		"an allowed skip": {[]event{said("  a_test.go:6: a log line"), said("  a_test.go:7: it needs packages"), end("skip")},
			"skipped p.TestA: it needs packages\n0 passed, 0 failed, 1 skipped\n", nil},
		"skips for one reason": {[]event{said("  a_test.go:7: needs packages: no deb"), end("skip"),
			said("  b_test.go:9: needs packages: no rpm"), end("skip")},
			"skipped p.TestA and 1 more: needs packages: no deb\n0 passed, 0 failed, 2 skipped\n", nil},
		"another skip": {[]event{said("no Docker"), end("skip")}, "no Docker\n0 passed, 1 failed, 0 skipped\n",
			errSkipped},
		"a failure": {[]event{said("wrong"), end("fail")}, "wrong\n0 passed, 1 failed, 0 skipped\n", nil},
		"a buried message": {[]event{said("  a_test.go:7: wrong"), said("log"), end("fail")},
			"  a_test.go:7: wrong\nlog\nTestA: a_test.go:7: wrong\n0 passed, 1 failed, 0 skipped\n", nil},
		"a timeout": {[]event{said("panic: timed out"), {"fail", "p", "", ""}},
			"panic: timed out\n0 passed, 0 failed, 0 skipped\n", nil},
	} {
		var in, out bytes.Buffer
		for _, e := range c.events {
			if err := json.NewEncoder(&in).Encode(e); err != nil {
				t.Fatal(err)
			}
		}
		err := report(&out, &in, func(output string) bool { return allows("# a comment\n\nneeds packages # why\n", output) })
		if out.String() != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %q and %v, want %q and %v", name, out.String(), err, c.want, c.err)
		}
	}
	if err := report(&bytes.Buffer{}, strings.NewReader("no event"), nil); err == nil {
		t.Error("output that cannot be read is no error")
	}
}
