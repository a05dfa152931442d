package regressions

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// This file runs 'go test -json' and parses its output, so that a scenario can run Go tests of this repository and
// report their outcomes.

const module = "github.com/unibus/unibus/"

// A test identifies a Go test or subtest by its package directory and name.
type test struct{ dir, name string }

func (t test) String() string { return path.Base(t.dir) + "." + t.name }

// An outcome is the Action field of a 'go test -json' event.
type outcome string

const (
	pass outcome = "pass"
	fail outcome = "fail"
	skip outcome = "skip"

	started outcome = "start" // a package has started
	running outcome = "run"
	resumed outcome = "cont" // a parallel test continues
)

// packageResult is the result of one package's tests.
type packageResult struct {
	dir             string
	outcome         outcome
	tests           map[string]outcome
	output          []byte
	firstErrors     map[string]string // by test name; Go marks a test's errors since 1.27
	times           map[string]span   // by test name; "" is the whole package
	reportedFailure bool              // the test binary printed its final FAIL line, so it did not crash or time out
}

// describe returns a test's name, and the beginning of its first error if it has one.
func (p packageResult) describe(test string) string {
	const maxError = 200
	if message := p.firstErrors[test]; message != "" {
		return test + " (" + text.Ellipsis(message, maxError) + ")"
	}
	return test
}

// goCommand runs the go command in a source tree.
type goCommand struct {
	tree string
	env  []string
}

// command returns a go command that runs in g.tree. It removes the UNIBUS_ variables, which would configure the
// daemons under test, and the suite's CPU and memory limits. Cancelling ctx kills the whole process group,
// including any nodes that a test has started.
func (g goCommand) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = g.tree
	cmd.SysProcAttr = proc.OwnGroup()
	cmd.WaitDelay = time.Second
	inherited := slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "UNIBUS_") })
	cmd.Env = slices.Concat(inherited, g.env, []string{"GOMAXPROCS=", "GOMEMLIMIT="})
	cmd.Cancel = func() error { return proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// packagesOf returns the main module's packages that program is built from, dependencies first.
func (g goCommand) packagesOf(ctx context.Context, program string) ([]string, error) {
	out, err := g.command(ctx, "list", "-deps", "-f", "{{with .Module}}{{if .Main}}{{$.ImportPath}}{{end}}{{end}}",
		program).Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w", program, err)
	}
	return strings.Fields(string(out)), nil
}

// test runs 'go test' with args, and calls onPackage as each package with tests finishes. A failed test is not an
// error, but a test that does not compile is.
func (g goCommand) test(ctx context.Context, args []string, onPackage func(packageResult) error) error {
	// The tests get a TMPDIR of their own, so that everything they leave behind can be removed.
	scratch, err := os.MkdirTemp("", "t")
	if err != nil {
		return fmt.Errorf("create a temporary directory for the tests: %w", err)
	}
	defer func() { _ = host.RemoveAll(scratch) }() // an interrupted test leaves its files and mounts
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stderr bytes.Buffer
	cmd := g.command(ctx, append([]string{"test", "-json", "-count=1", "-vet=off"}, args...)...)
	cmd.Env = append(cmd.Env, "TMPDIR="+scratch)
	cmd.Stderr = &stderr
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("start go test: %w", err)
	}
	failed := false
	err = readResults(events, func(p packageResult) error {
		failed = failed || p.outcome == fail
		return onPackage(p)
	})
	if err != nil {
		cancel()
	}
	// go test also exits with an error when a test fails, so report the exit only if nothing else explains it.
	if exit := cmd.Wait(); exit != nil && err == nil && !failed {
		return fmt.Errorf("go test: %w: %s", exit, bytes.TrimSpace(stderr.Bytes()))
	}
	return err
}

// readResults parses 'go test -json' events, and calls onPackage for each package that passes or fails.
func readResults(events io.Reader, onPackage func(packageResult) error) error {
	packages := map[string]*packageResult{"": {}} // compiler output has no package name
	for decoder := json.NewDecoder(events); decoder.More(); {
		var event struct {
			Action                                         outcome
			Time                                           time.Time
			Package, Test, Output, OutputType, FailedBuild string
		}
		if err := decoder.Decode(&event); err != nil {
			return fmt.Errorf("read the results of go test: %w", err)
		}
		if packages[event.Package] == nil {
			packages[event.Package] = &packageResult{dir: strings.TrimPrefix(event.Package, module),
				tests: map[string]outcome{}, times: map[string]span{}, firstErrors: map[string]string{}}
		}
		p := packages[event.Package]
		p.output = append(p.output, event.Output...)
		switch ended := event.Action == pass || event.Action == fail; {
		case event.FailedBuild != "":
			return fmt.Errorf("the tests of %s do not compile: %.600s", p.dir, packages[""].output)
		case event.Action == started, event.Action == running, event.Action == resumed:
			p.times[event.Test] = span{from: event.Time}
		case event.Test == "" && event.Output == "FAIL\n": // the test binary's final line, which arrives as plain output
			p.reportedFailure = true
		case event.OutputType == "error":
			// A subtest's error also explains the failure of its parents.
			for name := event.Test; name != "." && p.firstErrors[name] == ""; name = path.Dir(name) {
				p.firstErrors[name] = strings.TrimSpace(event.Output)
			}
		case event.Test != "" && (ended || event.Action == skip):
			p.tests[event.Test] = event.Action
			p.times[event.Test] = span{from: p.times[event.Test].from, to: event.Time}
		case ended: // the whole package
			p.outcome = event.Action
			p.times[""] = span{from: p.times[""].from, to: event.Time}
			if err := onPackage(*p); err != nil {
				return err
			}
		}
	}
	return nil
}
