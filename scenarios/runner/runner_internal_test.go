package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/suite"
)

// sessionOf is a session that has looked at its flags.
func sessionOf(t *testing.T, words string) *session {
	t.Helper()
	s := newSession(&Options{Scenarios: words, SUT: "membershipd", Procs: 1, Backend: "process", Out: t.TempDir()},
		io.Discard)
	if err := s.check(); err != nil {
		t.Fatal(err)
	}
	s.cfg = suite.Config{OutDir: s.opts.Out}
	return s
}

func proof(scenario string, status reports.Status) reports.Proof {
	return reports.Proof{Status: status, Evidence: reports.Evidence{Scenario: scenario}}
}

// TestVerdict: a fail outranks everything, and nothing that was left out, cut off or left behind is
// a pass.
func TestVerdict(t *testing.T) {
	pass, fail := proof("node-kill", reports.StatusPass), proof("quorum-loss", reports.StatusFail)
	open, left := proof("cold-start", reports.StatusInconclusive), proof("partition", reports.StatusNotRun)
	gone := errors.New("the socket is gone; run 'chaos sweep'")
	for name, c := range map[string]struct {
		words       string
		proofs      []reports.Proof
		missing     []string
		err, sweep  error
		interrupted bool
		status      reports.Status // pass for no error
		says        string
	}{
		"pass": {"", []reports.Proof{pass}, nil, nil, nil, false, reports.StatusPass, ""},
		"fail": {"", []reports.Proof{pass, fail, open}, nil, nil, nil, false, reports.StatusFail,
			fmt.Sprintf("1 of %d scenarios failed: quorum-loss", len(daily(t)))},
		"fail, then interrupted": {"", []reports.Proof{fail}, []string{"x"}, nil, gone, true, reports.StatusFail,
			"quorum-loss"},
		"inconclusive": {"", []reports.Proof{pass, open}, nil, nil, nil, false, reports.StatusInconclusive,
			"inconclusive: cold-start"},
		"interrupted": {"", []reports.Proof{pass}, []string{"cold-start"}, nil, nil, true, reports.StatusInconclusive,
			"interrupted; the clusters are removed"},
		"interrupted, not swept": {"", []reports.Proof{pass}, nil, nil, gone, true, reports.StatusInconclusive,
			"the evidence so far is kept, but the socket is gone"},
		"pass, not swept": {"", []reports.Proof{pass}, nil, nil, gone, false, reports.StatusInconclusive,
			"run 'chaos sweep'"},
		"no proof": {"", []reports.Proof{pass}, []string{"cold-start (no file)"}, errors.New("see the log"),
			nil, false, reports.StatusInconclusive, "no proof was written for cold-start"},
		"not run, required": {"", []reports.Proof{pass, proof("cold-start", reports.StatusNotRun)}, nil, nil, nil, false,
			reports.StatusInconclusive, "NOT RUN here: cold-start"},
		"not run, an extra": {"", []reports.Proof{pass, left}, nil, nil, nil, false, reports.StatusPass, ""},
		"not run, asked for": {"partition", []reports.Proof{left}, nil, nil, nil, false, reports.StatusInconclusive,
			"NOT RUN here: partition"},
		"passed in a sick suite": {"", []reports.Proof{pass}, nil, errors.New("the suite ended with exit status 2"), nil,
			false, reports.StatusInconclusive, "the suite ended"},
		"nothing at all": {"", nil, nil, nil, nil, false, reports.StatusInconclusive, "no proof"},
	} {
		t.Run(name, func(t *testing.T) {
			s := sessionOf(t, c.words)
			s.sweepErr = c.sweep
			ctx, cancel := context.WithCancel(t.Context())
			if c.interrupted {
				cancel()
			}
			defer cancel()
			err := verdict(ctx, s, c.proofs, c.missing, c.err)
			status := reports.StatusPass
			var e *reports.StatusError
			if errors.As(err, &e) {
				status = e.Status
			} else if err != nil {
				t.Fatalf("no status: %v", err)
			}
			if says := fmt.Sprint(err); status != c.status || !strings.Contains(says, c.says) {
				t.Errorf("%s, %q; want %s, %q", status, says, c.status, c.says)
			}
		})
	}
}

func TestSeed(t *testing.T) {
	for name, c := range map[string]struct {
		f    Options
		want uint64
	}{"given": {Options{Seed: 7, Seeded: true}, 7}, "given as zero": {Options{Seeded: true}, 0}} {
		o := c.f
		o.SUT, o.Procs, o.Backend = "membershipd", 1, "auto"
		if err := newSession(&o, io.Discard).check(); err != nil || o.Seed != c.want {
			t.Errorf("%s: %d, %v; want %d", name, o.Seed, err, c.want)
		}
	}
	o := &Options{SUT: "membershipd", Procs: 1, Backend: "auto"}
	s := newSession(o, io.Discard)
	if err := s.check(); err != nil || !o.Seeded {
		t.Fatalf("a drawn seed counts as given: %v, %v", o.Seeded, err)
	}
	first := o.Seed
	if err := s.check(); err != nil || o.Seed != first {
		t.Errorf("the seed was %d and is %d (%v)", first, o.Seed, err)
	}
}

// daily are the scenarios of a run that names none.
func daily(t *testing.T) []engine.Scenario {
	t.Helper()
	list, err := scenarios.Select(scenarios.All(), "", false)
	if err != nil || len(list) == len(scenarios.All()) {
		t.Fatalf("%d scenarios, %v: the nightly ones should be left out", len(list), err)
	}
	return list
}

func TestFoundingAndThenLongestFirst(t *testing.T) {
	list := sessionOf(t, "").list
	n := slices.IndexFunc(list, func(s engine.Scenario) bool { return !label.IsCore(s) })
	longer := func(a, b engine.Scenario) int { return b.Seconds - a.Seconds }
	if n < 1 || slices.ContainsFunc(list[n:], label.IsCore) ||
		!slices.IsSortedFunc(list[n:], longer) || len(list) != len(daily(t)) {
		t.Errorf("%d scenarios, of which %d founding ones are first, or not the longest first", len(list), n)
	}
}

// TestOutKeepsWhatIsNotOurs: earlier bundles of the same scenarios are replaced, everything else
// stays.
func TestOutKeepsWhatIsNotOurs(t *testing.T) {
	s := sessionOf(t, "node-kill,cold-start,partition")
	out := s.cfg.OutDir
	write(t, "", out, "node-kill", bundle.EvidenceFile)
	other := write(t, "", out, "quorum-loss", bundle.EvidenceFile)
	write(t, "", out, "cold-start", bundle.HistoryFile) // its run died
	mine := write(t, "mine", out, "notes.txt")
	if err := os.Mkdir(filepath.Join(out, "partition"), 0o755); err != nil {
		t.Fatal(err)
	}
	s.opts.Out, s.cfg.Backend = out, "process"
	if err := s.recordRunStart(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"node-kill", "cold-start", "partition"} {
		if bundle.Is(filepath.Join(out, name)) {
			t.Errorf("%s is still there", name)
		}
	}
	if !exists(other) || !exists(mine) {
		t.Errorf("what is not replaced: a bundle is there: %t, notes.txt: %t", exists(other), exists(mine))
	}
	write(t, "mine", out, "partition", "map.png")
	if err := s.recordRunStart(); err == nil || !exists(filepath.Join(out, "partition", "map.png")) {
		t.Errorf("a folder that holds something else: %v", err)
	}
}

func TestAgain(t *testing.T) {
	s := sessionOf(t, "node-kill")
	s.cfg.Seed, s.opts.Backend, s.cfg.Backend = 7, "auto", "process"
	s.opts.Full, s.opts.SUT = true, "nats-server@v2.15.3"
	for tree, want := range map[string]string{
		"/a/clone": "make chaos SEED=7 SCENARIO=node-kill SUT=nats-server@v2.15.3 FULL=1 BACKEND=process",
		"":         "chaos run node-kill --sut nats-server@v2.15.3 --seed 7 --full --backend process",
	} {
		if s.cfg.Source = tree; s.command() != want {
			t.Errorf("%q, want %q", s.command(), want)
		}
	}
	one := engine.Settings{Source: "/a/clone", Env: reports.Environment{Backend: "docker"}}
	if got := one.Command("node-kill"); !strings.HasSuffix(got, " BACKEND=docker") {
		t.Errorf("%q does not name the backend", got)
	}
}

// TestSweepFolders: folders of dead runs go, with what is in them; those of living ones, and what
// only looks like one, stay.
func TestSweepFolders(t *testing.T) {
	tmp := t.TempDir()
	t.Setenv("TMPDIR", tmp)
	living, err := NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	dead, err := NewScratch()
	if err != nil {
		t.Fatal(err)
	}
	write(t, "large", dead.Path, "unibus-stores-1", "n1", "1.blk")
	if err := dead.Lock.Close(); err != nil { // as the kernel does
		t.Fatal(err)
	}
	file := write(t, "", tmp, runDirPrefix+"file")
	partial := filepath.Dir(write(t, "", tmp, runDirPrefix+"partial", "config.json"))
	other := write(t, "", tmp, "thesis", "lock")
	rep, err := SweepFolders(t.Context())
	if err != nil || rep.Directories != 2 {
		t.Errorf("%+v, %v; want 2 folders", rep, err)
	}
	for path, want := range map[string]bool{living.Path: true, dead.Path: false, file: true, partial: false,
		other: true} {
		if exists(path) != want {
			t.Errorf("%s is there: %t, want %t", filepath.Base(path), !want, want)
		}
	}
	living.Close()
	if exists(living.Path) {
		t.Error("a run that ends leaves its folder")
	}
}

// TestRunsOfOneProcessDiffer: what one run leaves behind is removed by its id, and another run of
// the same second must not go with it.
func TestRunsOfOneProcessDiffer(t *testing.T) {
	if a, b := newRunID(), newRunID(); a == b {
		t.Errorf("both are %s", a)
	}
}

func TestTheHeadlineKeepsALossInAScenarioThatWasCutOff(t *testing.T) {
	for code, wantShown := range map[string]bool{check.CodeAckedMissing: true, check.CodeGapTooLong: false} {
		cutOff := proof("node-kill", reports.StatusInconclusive)
		cutOff.Evidence.Interrupted = true
		cutOff.Claims = []reports.ClaimResult{{Claim: reports.Claim{ID: "claim", Spec: check.Of(check.StreamAccounting{})},
			Result: check.Result{Verdict: check.Fail, Code: code}}}
		var out strings.Builder
		s := sessionOf(t, "node-kill,quorum-loss")
		s.out, s.endedAtFailure = &out, true
		s.printHeadline([]reports.Proof{proof("quorum-loss", reports.StatusFail), cutOff})
		if shown := strings.Contains(out.String(), "node-kill"); shown != wantShown {
			t.Errorf("after %s, the headline is:\n%s", code, &out)
		}
	}
}
