package runner

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
)

func TestSoakVerdict(t *testing.T) {
	pass, fail, silent := Round{Status: reports.StatusPass}, Round{Status: reports.StatusFail},
		Round{Status: reports.StatusInconclusive}
	for _, tc := range []struct {
		name string
		done []Round
		want reports.Status
	}{
		{"clean", []Round{pass, pass}, reports.StatusPass},
		{"a fail outranks", []Round{pass, silent, fail}, reports.StatusFail},
		{"too many say nothing", []Round{pass, silent}, reports.StatusInconclusive},
	} {
		s := &soak{flags: &Options{}, out: &bytes.Buffer{}, done: tc.done, total: len(tc.done)}
		err := s.verdict(t.Context())
		if statusOf(err) != tc.want {
			t.Errorf("%s: %v, want %s", tc.name, err, tc.want)
		}
	}
}

// A round that Ctrl-C ended is no round: it is told apart, and is in no rate.
func TestSoakInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	out := &bytes.Buffer{}
	pass, ended := Round{Status: reports.StatusPass}, Round{Status: Interrupted}
	s := &soak{flags: &Options{}, out: out, done: []Round{pass, ended, pass, pass, ended}, total: 9}
	err := s.verdict(ctx)
	if statusOf(err) != reports.StatusInconclusive || !strings.Contains(err.Error(), "after 3 of 9 rounds") {
		t.Errorf("got %v", err)
	}
	for _, want := range []string{"2 more rounds were interrupted", "3 rounds in", "3 pass, 0 fail, 0 inconclusive"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in %q", want, out.String())
		}
	}
}

func TestSoakEndsWithWhatFailed(t *testing.T) {
	closing := func(rounds ...Round) string {
		out := &bytes.Buffer{}
		s := &soak{flags: &Options{}, out: out, done: rounds, total: len(rounds)}
		_ = s.verdict(t.Context()) // see TestSoakVerdict
		return out.String()
	}
	open := Round{Seed: 2, Status: reports.StatusInconclusive, Why: "too few"}
	got := closing(Round{Seed: 1, Status: reports.StatusPass, Why: "Not checked: M."}, open,
		Round{Seed: 3, Status: reports.StatusFail, Why: "7 are\x1b lost", Bundle: "round-3"})
	if !strings.HasPrefix(got, "\nFAIL seed 3: 7 are  lost  round-3\nINCONCLUSIVE seed 2: too few\n3 rounds") ||
		!strings.HasSuffix(got, "by the 2 with a verdict.\nNot checked: M.\n") {
		t.Errorf("got %q", got)
	}
	if got := closing(open); strings.Contains(got, "confidence") {
		t.Errorf("a failure rate of rounds without a verdict: %q", got)
	}
}

func statusOf(err error) reports.Status {
	if s, ok := errors.AsType[*reports.StatusError](err); ok {
		return s.Status
	}
	if err != nil {
		return ""
	}
	return reports.StatusPass
}
