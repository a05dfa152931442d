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

// A runner builds and runs test binaries with the tags "trial" and "long".
type runner struct {
	scratch, logs string
	binaries      map[string]string // by folder
}

func newRunner(logs string) (*runner, error) {
	if err := os.MkdirAll(logs, 0o750); err != nil {
		return nil, err
	}
	scratch, err := os.MkdirTemp("", "seam-")
	return &runner{scratch: scratch, logs: logs, binaries: map[string]string{}}, err
}

func (r *runner) close() { _ = os.RemoveAll(r.scratch) }

// command passes the tags on to the programs that a test builds. The end of ctx also ends those that it has started.
func (r *runner) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "TMPDIR="+r.scratch,
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -trimpath -tags=trial,long")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = time.Second
	return cmd
}

// build must not be called while tests run.
func (r *runner) build(ctx context.Context, dir string) error {
	if r.binaries[dir] != "" {
		return nil
	}
	binary := filepath.Join(r.scratch, fmt.Sprint(len(r.binaries), ".test"))
	if said, err := r.command(ctx, "go", "test", "-c", "-vet=off", "-o", binary, "./"+dir).CombinedOutput(); err != nil {
		return fmt.Errorf("build the tests of %s: %w\n%s", dir, err, said)
	}
	r.binaries[dir] = binary
	return nil
}

func (r *runner) exec(ctx context.Context, dir string, env []string, args ...string) ([]byte, error) {
	cmd := r.command(ctx, r.binaries[dir], args...)
	cmd.Dir, cmd.Env = dir, append(cmd.Env, env...)
	return cmd.CombinedOutput()
}

// An attempt is one run of a workaround's test.
type attempt struct {
	workaround string
	test       test
	off        bool
	limit      time.Duration
}

type outcome struct {
	passed bool // false also if the test was skipped, or does not exist
	acted  bool // the workaround has counted an action
	took   time.Duration
}

func (r *runner) run(ctx context.Context, a attempt) (outcome, error) {
	actions, err := os.MkdirTemp(r.scratch, "")
	if err != nil {
		return outcome{}, err
	}
	state, env := "on", []string{"WORKAROUND_ACTIONS=" + actions, "WORKAROUND_OFF="}
	if a.off {
		state, env[1] = "off", env[1]+a.workaround
	}
	limited, cancel := context.WithTimeout(ctx, a.limit)
	defer cancel()
	began := time.Now()
	only := "^" + strings.ReplaceAll(regexp.QuoteMeta(a.test.name), "/", "$/^") + "$"
	said, failure := r.exec(limited, a.test.dir, env, "-test.v", "-test.run", only)
	if limited.Err() != nil {
		said = fmt.Appendf(said, "\nthe test was ended after %s\n", a.limit)
	}
	_, idle := os.Stat(filepath.Join(actions, a.workaround))
	passed := failure == nil && bytes.Contains(said, []byte("--- PASS: "+a.test.name+" "))
	log := strings.ReplaceAll(a.workaround+"."+state+"."+a.test.name+".txt", "/", "-")
	return outcome{passed: passed, acted: idle == nil, took: time.Since(began)},
		errors.Join(ctx.Err(), os.WriteFile(filepath.Join(r.logs, log), said, 0o600))
}
