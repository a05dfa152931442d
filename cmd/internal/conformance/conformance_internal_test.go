package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var known = differences{"s/T/a": {regexp.MustCompile("known"), "a reason"}}

// scripted gives the subtest s/T/a an outcome for each letter, and then repeats the last one. The letters
// after a space are for the test as written.
func scripted(daemon, control string) attemptFunc {
	outcomes := map[byte]outcome{'p': {pass, nil}, 'c': {pass, nil}, 's': {skip, nil}, '-': {}, 'h': {fail, nil},
		'f': {fail, []string{"other"}}, 'k': {fail, []string{"known"}}, 'b': {fail, []string{"known", "other"}}}
	tries := map[bool]int{}
	return func(replicate bool) (attempt, attempt, error) {
		next := func(script string) attempt {
			letters, asWritten, found := strings.Cut(script, " ")
			if found && !replicate {
				letters = asWritten
			}
			letter := letters[min(tries[replicate], len(letters)-1)]
			return attempt{map[string]outcome{"s/T": {pass, nil}, "s/T/a": outcomes[letter]},
				map[byte]string{'c': "n1 exited"}[letter]}
		}
		defer func() { tries[replicate]++ }()
		return next(daemon), next(control), nil
	}
}

func TestVerdicts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, daemon, control string
		listed                differences
		want                  verdict
		tries                 int
	}{
		{"both pass", "p", "p", nil, passed, 1},
		{"both skip", "s", "s", nil, skipped, 1},
		{"both fail", "f", "f", nil, bothFail, minTries},
		{"the control fails", "p", "f", nil, controlFails, minTries},
		{"the daemon fails", "f", "p", nil, differs, maxTries},
		{"the daemon skips", "s", "p", nil, differs, maxTries},
		{"the daemon does not get there", "-", "p", nil, differs, maxTries},
		{"the daemon fails before a skip", "f", "s", nil, differs, maxTries},
		{"the daemon fails once", "fp", "p", nil, flaky, minTries},
		{"the daemon fails twice", "fpfp", "p", nil, differs, maxTries},
		{"the control races too", "ffp", "ppppfp", nil, flaky, 5},
		{"the control races far less", "ffffp", "fp", nil, differs, maxTries},
		{"the control passes once", "f", "fpf", nil, differs, maxTries},
		{"it needs one replica", "f p", "f p", nil, passed, 1},
		{"it differs with one replica", "f f", "f p", nil, differs, maxTries},
		{"one replica is no excuse", "f p", "p p", nil, differs, maxTries},
		{"listed", "k", "p", known, expected, 1},
		{"listed, and the control needs one replica", "k", "f p", known, expected, 1},
		{"listed, with another message", "f", "p", known, differs, maxTries},
		{"listed, with a second message", "b", "p", known, differs, maxTries},
		{"listed, but hangs", "h", "p", known, differs, maxTries},
		{"listed, but passes", "p", "p", known, stale, 1},
		{"listed, but both fail", "k", "k", known, stale, minTries},
		{"listed, but gone", "-", "-", known, stale, 1},
	} {
		results, err := compare("s/T", scripted(c.daemon, c.control), true, c.listed)
		if err != nil || len(results) != 2 || results[1].Verdict != c.want || results[1].Tries != c.tries {
			t.Errorf("%s: got %+v, %v; want %s after %d tries", c.name, results, err, c.want, c.tries)
		}
	}
}

func TestNoTryExcusesACrash(t *testing.T) {
	t.Parallel()
	for _, daemon := range []string{"cp p", "p c"} {
		results, err := compare("s/T", scripted(daemon, "f p"), true, nil)
		if err != nil || results[0].Verdict != crashed {
			t.Errorf("%s: got %+v, %v", daemon, results, err)
		}
	}
}

func TestAnExpectedDifferenceHidesNoOther(t *testing.T) {
	t.Parallel()
	read := func(script string, failed bool) []attempt {
		var events []byte
		for event := range strings.SplitSeq(script, ", ") {
			action, name, _ := strings.Cut(event, " ")
			events = fmt.Appendf(events, `{"Action":%q,"Test":%q,"Output":%q}`+"\n", action, name,
				map[string]string{"output": "    a_test.go:1: known\n"}[action])
		}
		outcomes, err := readOutcomes(test{suite: "s", function: "T"}, events, failed)
		if err != nil {
			t.Fatal(err)
		}
		return []attempt{{outcomes: outcomes}}
	}
	control := read("pass T/a, pass T/b, pass T", false)
	for rest, want := range map[string][]verdict{
		"pass T/b, fail T":             {passed, expected, passed},
		"output T/b, fail T/b, fail T": {passed, expected, differs},
		"pass T/b, output T, fail T":   {differs, expected, passed},
		"pass T/b, pass T":             {differs, expected, passed}, // yet the process failed
		"run T/b":                      {differs, expected, differs},
		"fail T":                       {passed, expected, differs},
	} {
		got := compareAttempts("s/T", read("run T, output T/a, fail T/a, "+rest, true), control, known)
		if !slices.EqualFunc(got, want, func(r result, v verdict) bool { return r.Verdict == v }) {
			t.Errorf("%s: got %+v, want %v", rest, got, want)
		}
	}
}

func TestExitCodes(t *testing.T) {
	t.Parallel()
	passes := func(n int, replicated bool) []result {
		return slices.Repeat([]result{{Verdict: passed, Replicated: replicated, Control: tally{Passed: 1}}}, n)
	}
	with := func(n int, v verdict) []result {
		return append(passes(minPassed, true), slices.Repeat([]result{{Verdict: v}}, n)...)
	}
	for name, c := range map[string]struct {
		report report
		listed differences
		want   int
	}{
		"some races":            {report{Results: with(maxPerVerdict[flaky], flaky)}, nil, exitPass},
		"too many races":        {report{Results: with(maxPerVerdict[flaky]+1, flaky)}, nil, exitError},
		"a difference":          {report{Results: with(1, differs)}, nil, exitFail},
		"a crash":               {report{Results: with(1, crashed)}, nil, exitFail},
		"a listed test is gone": {report{Results: with(1, passed)}, known, exitFail},
		"too few passes":        {report{Results: passes(minPassed-1, true)}, nil, exitError},
		"no replicas":           {report{Results: passes(minPassed, false)}, nil, exitError},
		"incomplete":            {report{Results: with(1, passed), Errors: []string{"no port"}}, nil, exitError},
		"a selection":           {report{Run: "T", Results: passes(1, true)}, known, exitPass},
		"a selection of skips":  {report{Run: "T", Results: []result{{Verdict: skipped}}}, nil, exitError},
	} {
		c.report.conclude(c.listed)
		if c.report.ExitCode != c.want {
			t.Errorf("%s: exit code %d, want %d:\n%s", name, c.report.ExitCode, c.want, &c.report)
		}
	}
}

func TestReadDifferences(t *testing.T) {
	t.Parallel()
	content, err := os.ReadFile(filepath.Join("../../..", differencesFile))
	if err != nil {
		t.Fatal(err)
	}
	if listed, err := readDifferences(content); err != nil || len(listed) == 0 {
		t.Errorf("got %v, %v", listed, err)
	}
	for _, bad := range []string{
		"a: {message: b}",
		"a: {reason: c}",
		"a: {message: (, reason: c}",
		"a: {message: b, reason: c}\na: {message: d, reason: e}",
	} {
		if _, err := readDifferences([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestWiringThatDoesNotFitIsAnError(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "kv_test.go")
	if err := writeFile(file, []byte("once twice twice")); err != nil {
		t.Fatal(err)
	}
	for from, fits := range map[string]bool{"once": true, "twice": false, "never": false} {
		if err := patch(file, from, "x"); (err == nil) != fits {
			t.Errorf("patch %s: %v", from, err)
		}
	}
	if keepOnly(dir, []string{"kv", "object"}) == nil {
		t.Error("a file of tests may be missing")
	}
}
