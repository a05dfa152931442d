package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// This file runs a workaround's tests with the workaround on or off. With the build tag "trial", package workaround
// reads two environment variables. WORKAROUND_OFF names a workaround to turn off. WORKAROUND_ACTIONS names a directory
// in which a workaround creates a file with its name when it acts.

// A runner builds and runs test binaries with the tags "trial" and "long".
type runner struct {
	scratch, logs string
	binaries      map[string]string // test binary paths, by package directory
}

func newRunner(logs string) (*runner, error) {
	if err := os.MkdirAll(logs, 0o750); err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp("", "seam-")
	return &runner{scratch: scratch, logs: logs, binaries: map[string]string{}}, err
}

func (r *runner) close() { _ = os.RemoveAll(r.scratch) }

// command returns a command that passes the build tags on through GOFLAGS, so that programs built by a test get them
// too. It runs in its own process group, so that canceling ctx also kills its children.
func (r *runner) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "TMPDIR="+r.scratch,
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -tags=trial,long")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// build compiles a package's test binary, unless it is already built. It must not be called while tests are running.
func (r *runner) build(ctx context.Context, dir string) error {
	if r.binaries[dir] != "" {
		return nil
	}
	binary := filepath.Join(r.scratch, fmt.Sprint(len(r.binaries), ".test"))
	if output, err := r.command(ctx, "go", "test", "-c", "-vet=off", "-o", binary, "./"+dir).CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests of %s: %w\n%s", dir, err, output)
	}
	r.binaries[dir] = binary
	return nil
}

func (r *runner) exec(ctx context.Context, dir string, env []string, args ...string) ([]byte, error) {
	cmd := r.command(ctx, r.binaries[dir], args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, env...)
	return cmd.CombinedOutput()
}

// An attempt is one run of a workaround's test.
type attempt struct {
	workaround string
	test       test
	off        bool
	timeout    time.Duration
}

type outcome struct {
	passed bool // false also if the test was skipped, or does not exist
	acted  bool // the workaround has counted an action
	took   time.Duration
}

// run runs one test and saves its output in the log directory. A failing test is an outcome, not an error.
func (r *runner) run(ctx context.Context, a attempt) (outcome, error) {
	actions, err := os.MkdirTemp(r.scratch, "")
	if err != nil {
		return outcome{}, err
	}
	state, disabled := "on", ""
	if a.off {
		state, disabled = "off", a.workaround
	}
	env := []string{"WORKAROUND_ACTIONS=" + actions, "WORKAROUND_OFF=" + disabled}
	runCtx, cancel := context.WithTimeout(ctx, a.timeout)
	defer cancel()
	began := time.Now()
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(a.test.name), "/", "$/^") + "$"
	output, failure := r.exec(runCtx, a.test.dir, env, "-test.v", "-test.run", pattern)
	if runCtx.Err() != nil {
		output = fmt.Appendf(output, "\nthe test was ended after %s\n", a.timeout)
	}
	_, statErr := os.Stat(filepath.Join(actions, a.workaround))
	passed := failure == nil && bytes.Contains(output, []byte("--- PASS: "+a.test.name+" "))
	log := strings.ReplaceAll(a.workaround+"."+state+"."+a.test.name+".txt", "/", "-")
	return outcome{passed: passed, acted: statErr == nil, took: time.Since(began)},
		errors.Join(ctx.Err(), os.WriteFile(filepath.Join(r.logs, log), output, 0o600))
}
