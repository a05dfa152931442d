package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
)

func TestOnlyAMeasuredProblemExcusesAnInconclusiveAttempt(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("b", onAFullDisk)
	f.gate(exitOK, "gate pass")
	f.run("b", withAHang)
	f.run("b")
	f.gate(exitInconclusive, "This binary has not passed b")
	f.run("ab", withAHang)
	f.reopen(0, "")
	f.gate(exitInconclusive, "cannot be replaced by resuming")
	f.run("ab")
	f.gate(exitOK, "failed b in an earlier run")
}

func TestAFailedUpgradeIsClearedOnlyFromTheSameBinary(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("B", upgradingFromDeployed)
	f.gate(exitFail, "upgrades from the same binary")
	f.run("ab")
	f.gate(exitFail, "upgrades from the same binary")
	f.run("ab", upgradingFromDeployed)
	f.gate(exitOK, "failed b in an earlier run")
}

func TestOnlyAChangedExperimentClearsItsDraft(t *testing.T) {
	experiment := func(ev *reports.Evidence) { ev.Family = reports.ExperimentFamily }
	f := newProofsFolder(t)
	f.run("ab")
	f.file = outdir.UserFile{Path: "/orders/c.yaml", Digest: "draft"}
	f.run("c", experiment, withAHang)
	f.run("c", experiment)
	f.gate(exitInconclusive, "correct it and run it again")
	f.file = outdir.UserFile{Path: "/billing/c.yaml", Digest: "unrelated"}
	f.run("c", experiment)
	f.file = outdir.UserFile{Path: "/orders/c.yaml", Digest: "corrected"}
	f.run("c", experiment, ofAnotherBinary)
	f.gate(exitInconclusive, "correct it and run it again")
	f.run("c", experiment)
	f.gate(exitOK, "failed c before that file was changed")

	f.run("C", experiment) // no mistake in a file explains a lost message
	f.file.Digest = "changed again"
	f.run("c", experiment)
	f.gate(exitFail, "This binary has failed c")
}

func TestABugOfTheApplicationDoesNotStopTheDaemon(t *testing.T) {
	ofTheApplication := func(ev *reports.Evidence) {
		for i := range ev.Claims {
			ev.Claims[i].ID = "app-works"
		}
	}
	f := newProofsFolder(t)
	f.run("ab")
	f.run("C", ofTheApplication)
	f.gate(exitOK, "The application did not pass c")
}

func TestTheGateNamesTheFailureOfABinaryThatHasNoWholeRun(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.gate(exitInconclusive, "The run tested the binary", "--build", digestOfLetter("b"))
	f.run("B", ofAnotherBinary)
	f.gate(exitFail, "This binary has failed b", "--build", digestOfLetter("b"))
}

func TestTheApprovalNamesAnEarlierFailure(t *testing.T) {
	f := newProofsFolder(t)
	f.run("aB")
	f.run("ab")
	killed, _ := f.begin("b")
	f.kill(killed, 'b', false)
	key, approval := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "gate.json")
	command(keygenCmd(), key)
	if code, said := command(signCmd(), "--key", key, f.dir); code != exitOK {
		t.Fatalf("sign exits with %d beside a killed scenario:\n%s", code, said)
	}
	f.gate(exitOK, "gate pass", "--key", key+publicSuffix, "--sign", key, "--statement", approval)
	code, said := command(admitCmd(), "--key", key+publicSuffix, "--build", digestOfLetter("a"), approval)
	for _, want := range []string{"note: This binary failed b in an earlier run", "run r1,", "b is unfinished"} {
		if code != exitOK || !strings.Contains(said, want) {
			t.Errorf("admit exits with %d, want 0 with %q:\n%s", code, want, said)
		}
	}
}

func TestAJournalWithoutCulpritsKeepsItsFailures(t *testing.T) {
	f := newProofsFolder(t)
	f.run("ab")
	f.run("C")
	path := filepath.Join(f.dir, outdir.JournalFile)
	lines, err := os.ReadFile(path)
	f.must(err)
	before, after, found := strings.Cut(string(lines), `"culprit":"build",`)
	if !found {
		t.Fatalf("the journal names no culprit:\n%s", lines)
	}
	f.must(os.WriteFile(path, []byte(before+after), 0o644))
	f.gate(exitFail, "This binary has failed c")
}
