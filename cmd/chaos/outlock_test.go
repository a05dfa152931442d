package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/verify"
	"github.com/unibus/unibus/scenarios/runner"
)

// playHolder writes to the folder that it is given, says so, and waits.
func playHolder() {
	lock, err := runner.Lock(os.Args[1])
	if err != nil {
		_, _ = fmt.Fprintln(os.Stdout, err)
		os.Exit(exitUsage)
	}
	_, _ = fmt.Fprintln(os.Stdout, "locked")
	<-time.After(commandBound) // the runtime would end an empty select as a deadlock
	_ = lock.Close()           // not earlier, by the garbage collector
	os.Exit(0)
}

// TestOneRunAtATime: while a run writes to a folder, other runs are refused and its files stay;
// those below it do.
func TestOneRunAtATime(t *testing.T) {
	out := t.TempDir()
	bundle := filepath.Join(out, "noop-faults")
	writeBundle(t, bundle, false)
	write(t, "{}", out, "track-record.json")
	lock, err := runner.Lock(out)
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"run", "noop-faults"},
		{"soak", "noop-faults"},
		{"shrink"},
		{"faults"},
		{"matrix", "noop-faults", "--suts", "membershipd"},
		{"mutants", "--mutant", "cas-ignored"},
		{"track-record", "--bug", "6888"},
	} {
		t.Run(args[0], func(t *testing.T) {
			expect(t, exitUsage, "another run writes to "+out+": wait for it, or give another --out",
				append(args, "--out", out, "--backend", "process")...)
		})
	}
	if _, err := verify.Bundle(bundle); err != nil {
		t.Errorf("the bundle that was there: %v", err)
	}
	for _, below := range []string{"round-7", "membershipd"} { // of a soak and of a matrix
		l, err := runner.Lock(filepath.Join(out, below))
		if err != nil {
			t.Fatalf("a run below: %v", err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := runner.Lock(out)
	if err != nil {
		t.Fatalf("after the run: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

// TestLockOfAKilledRun is gone with it; what keeps it is every process that it was handed on to.
func TestLockOfAKilledRun(t *testing.T) {
	out := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, out)
	cmd.Env = append(os.Environ(), roleEnv+"="+roleHolder)
	said, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have ended
	if line, err := bufio.NewReader(said).ReadString('\n'); err != nil || strings.TrimSpace(line) != "locked" {
		t.Fatalf("the run says %q, %v", line, err)
	}
	if l, err := runner.Lock(out); err == nil {
		t.Error("the folder is not locked", l.Close())
	}
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // it was killed
	lock, err := runner.Lock(out)
	if err != nil {
		t.Fatalf("after the run was killed: %v", err)
	}
	heir := exec.Command("sleep", "1000")
	heir.ExtraFiles = []*os.File{lock}
	if err := heir.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = heir.Process.Kill(), heir.Wait() }) // it may have ended
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	if l, err := runner.Lock(out); err == nil {
		t.Error("a process of the run lives, and the folder is not locked", l.Close())
	}
	_, _ = heir.Process.Kill(), heir.Wait()
	if lock, err = runner.Lock(out); err != nil {
		t.Fatalf("after the last process: %v", err)
	}
	if err := lock.Close(); err != nil {
		t.Error(err)
	}
}

// TestLockIsNoEvidence: the lock file does not disturb those who read an output folder.
func TestLockIsNoEvidence(t *testing.T) {
	out := t.TempDir()
	writeBundleOf(t, filepath.Join(out, "a"), false, ofRun(7, []string{"a"}))
	lock, err := runner.Lock(out)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = lock.Close() }) // nothing was written
	writeShard(t, out, nil)
	expect(t, exitOK, "valid", "verify", out)
	expectGate(t, exitInconclusive, "1 bundle,", out)
	whole := filepath.Join(t.TempDir(), "whole")
	expect(t, exitOK, "1 bundle from 1 shard;", "merge", "--out", whole, out)
	if err := os.RemoveAll(filepath.Join(whole, "a")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{outdir.IndexJSON, outdir.IndexHTML, outdir.IndexMarkdown} {
		b, err := os.ReadFile(filepath.Join(out, name))
		if err != nil || strings.Contains(string(b), runner.LockFile) {
			t.Errorf("%s: %v, speaks of the lock", name, err)
		}
		if err := os.Remove(filepath.Join(whole, name)); err != nil {
			t.Fatal(err)
		}
	}
	expect(t, exitOK, "1 bundle from 1 shard;", "merge", "--out", whole, out) // the lock's file alone is nothing
}
