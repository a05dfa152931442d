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

	"github.com/unibus/unibus/sut/cluster/powerfs/host"
	"github.com/unibus/unibus/sut/proc"
)

const module = "github.com/unibus/unibus/"

// A test is a Go test or subtest.
type test struct{ dir, name string }

func (t test) String() string { return path.Base(t.dir) + "." + t.name }

// An outcome is an action of 'go test -json'.
type outcome string

const (
	pass outcome = "pass"
	fail outcome = "fail"
	skip outcome = "skip"

	started outcome = "start" // a package
	running outcome = "run"
	resumed outcome = "cont" // a parallel test has its turn
)

type packageResult struct {
	dir     string
	outcome outcome
	tests   map[string]outcome
	output  []byte
	times   map[string]span // by test; "" is the package
	orderly bool            // the program has reported its failure itself, and has not crashed
}

// goCommand runs the go command in a source tree.
type goCommand struct {
	tree string
	env  []string
}

// command withholds the variables that configure a daemon, and the suite's limit of cores. The end of ctx also ends
// the nodes that a test has started.
func (g goCommand) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.SysProcAttr, cmd.WaitDelay = g.tree, proc.OwnGroup(), time.Second
	inherited := slices.DeleteFunc(cmd.Environ(), func(v string) bool { return strings.HasPrefix(v, "UNIBUS_") })
	cmd.Env = slices.Concat(inherited, g.env, []string{"GOMAXPROCS=", "GOMEMLIMIT="})
	cmd.Cancel = func() error { return proc.SignalGroup(cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// packagesOf lists the packages of the module that a program consists of.
func (g goCommand) packagesOf(ctx context.Context, program string) ([]string, error) {
	out, err := g.command(ctx, "list", "-deps", "-f", "{{with .Module}}{{if .Main}}{{$.ImportPath}}{{end}}{{end}}",
		program).Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w", program, err)
	}
	return strings.Fields(string(out)), nil
}

// test calls done for each package that has tests. A test that fails is no error; one that does not compile is.
func (g goCommand) test(ctx context.Context, args []string, done func(packageResult) error) error {
	scratch, err := os.MkdirTemp("", "t")
	if err != nil {
		return fmt.Errorf("make a folder for the tests: %w", err)
	}
	defer func() { _ = host.RemoveAll(scratch) }() // an interrupted test leaves its files and mounts
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stderr bytes.Buffer
	cmd := g.command(ctx, append([]string{"test", "-json", "-count=1", "-vet=off"}, args...)...)
	cmd.Env, cmd.Stderr = append(cmd.Env, "TMPDIR="+scratch), &stderr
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
		return done(p)
	})
	if err != nil {
		cancel()
	}
	if exit := cmd.Wait(); exit != nil && err == nil && !failed {
		return fmt.Errorf("go test: %w: %s", exit, bytes.TrimSpace(stderr.Bytes()))
	}
	return err
}

func readResults(events io.Reader, done func(packageResult) error) error {
	packages := map[string]*packageResult{"": {}} // the compiler's output names none
	for decoder := json.NewDecoder(events); decoder.More(); {
		var e struct {
			Action                             outcome
			Time                               time.Time
			Package, Test, Output, FailedBuild string
		}
		if err := decoder.Decode(&e); err != nil {
			return fmt.Errorf("read the results of go test: %w", err)
		}
		if packages[e.Package] == nil {
			packages[e.Package] = &packageResult{dir: strings.TrimPrefix(e.Package, module), tests: map[string]outcome{},
				times: map[string]span{}}
		}
		p := packages[e.Package]
		p.output = append(p.output, e.Output...)
		switch ended := e.Action == pass || e.Action == fail; {
		case e.FailedBuild != "":
			return fmt.Errorf("the tests of %s do not compile: %.600s", p.dir, packages[""].output)
		case e.Action == started, e.Action == running, e.Action == resumed:
			p.times[e.Test] = span{from: e.Time}
		case e.Test == "" && e.Output == "FAIL\n": // a line of the protocol that has no action
			p.orderly = true
		case e.Test != "" && (ended || e.Action == skip):
			p.tests[e.Test], p.times[e.Test] = e.Action, span{p.times[e.Test].from, e.Time}
		case ended:
			p.outcome, p.times[""] = e.Action, span{p.times[""].from, e.Time}
			if err := done(*p); err != nil {
				return err
			}
		}
	}
	return nil
}
