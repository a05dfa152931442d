package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/runner"
)

func TestSoakVerdict(t *testing.T) {
	pass, fail, silent := runner.Round{Status: reports.StatusPass}, runner.Round{Status: reports.StatusFail},
		runner.Round{Status: reports.StatusInconclusive}
	for _, tc := range []struct {
		name string
		done []runner.Round
		want int
	}{
		{"clean", []runner.Round{pass, pass}, exitOK},
		{"a fail outranks", []runner.Round{pass, silent, fail}, exitFail},
		{"too many say nothing", []runner.Round{pass, silent}, exitInconclusive},
	} {
		s := &soak{flags: &runner.Options{}, out: &bytes.Buffer{}, done: tc.done, total: len(tc.done)}
		err := s.verdict(t.Context())
		if exitCode(err) != tc.want {
			t.Errorf("%s: %v, want exit %d", tc.name, err, tc.want)
		}
	}
}

// A round that Ctrl-C ended is no round: it is told apart, and is in no rate.
func TestSoakInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	out := &bytes.Buffer{}
	pass, ended := runner.Round{Status: reports.StatusPass}, runner.Round{Status: runner.Interrupted}
	s := &soak{flags: &runner.Options{}, out: out, done: []runner.Round{pass, ended, pass, pass, ended}, total: 9}
	err := s.verdict(ctx)
	if exitCode(err) != exitInconclusive || !strings.Contains(err.Error(), "after 3 of 9 rounds") {
		t.Errorf("got %v", err)
	}
	for _, want := range []string{"2 more rounds were interrupted", "3 rounds in", "3 pass, 0 fail, 0 inconclusive"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in %q", want, out.String())
		}
	}
}

func TestSoakEndsWithWhatFailed(t *testing.T) {
	closing := func(rounds ...runner.Round) string {
		out := &bytes.Buffer{}
		s := &soak{flags: &runner.Options{}, out: out, done: rounds, total: len(rounds)}
		_ = s.verdict(t.Context()) // see TestSoakVerdict
		return out.String()
	}
	open := runner.Round{Seed: 2, Status: reports.StatusInconclusive, Why: "too few"}
	got := closing(runner.Round{Seed: 1, Status: reports.StatusPass, Why: "Not examined: M."}, open,
		runner.Round{Seed: 3, Status: reports.StatusFail, Why: "7 are\x1b lost", Bundle: "round-3"})
	if !strings.HasPrefix(got, "\nFAIL seed 3: 7 are  lost  round-3\nINCONCLUSIVE seed 2: too few\n3 rounds") ||
		!strings.HasSuffix(got, "by the 2 with a verdict.\nNot examined: M.\n") {
		t.Errorf("got %q", got)
	}
	if got := closing(open); strings.Contains(got, "confidence") {
		t.Errorf("a failure rate of rounds without a verdict: %q", got)
	}
}
