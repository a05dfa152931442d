package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs instances, the replicas of the user's application under test, as child processes. Each instance gets
// its own process group, so that signals also reach the processes that its command line starts.

const (
	flushTimeout = time.Second     // after an exit, for remaining children to forward the output
	drainTimeout = 5 * time.Second // for the remaining output after SIGKILL
)

// guardScript wraps a command so that it cannot outlive the harness. A background subshell blocks
// reading descriptor 3, a pipe whose write end only the harness holds. If the harness dies, the
// read returns and the subshell kills the process group. The subshell ignores SIGTERM in order to
// survive a graceful stop.
const guardScript = `(trap '' TERM HUP; read -r _ <&3; kill -9 0) >/dev/null 2>&1 & exec 3<&-; exec "$@"`

// processHost is the [host] that runs instances as child processes, which inherit the harness's environment.
type processHost struct{}

func (processHost) harnessIP() string          { return "127.0.0.1" }
func (processHost) healthURL(c command) string { return c.Health }

func (processHost) start(_ context.Context, c command, out *output) (_ process, err error) {
	// The trap makes the shell wait for its foreground command after SIGTERM instead of dying at
	// once.
	args := []string{"sh", "-c", "trap exit TERM; " + c.Run}
	if c.Run == "" {
		args = append([]string{c.Program}, c.Args...)
	}
	p := &child{cmd: exec.Command("sh", append([]string{"-c", guardScript, "sh"}, args...)...),
		ended: make(chan struct{}), done: make(chan struct{})}
	// Python buffers output to a pipe, and would lose the buffer on SIGTERM.
	env := append(os.Environ(), "PYTHONUNBUFFERED=1")
	if c.rootCAs != nil {
		if p.caFile, err = writeCAFile(c.rootCAs); err != nil {
			return nil, fmt.Errorf("write the CA file: %w", err)
		}
		env = append(env, caEnv(p.caFile)...)
	}
	p.cmd.Dir = c.Dir
	p.cmd.Env = slices.Concat(env, c.environ)
	p.cmd.SysProcAttr = proc.OwnGroup()
	if err := p.start(); err != nil {
		_ = os.Remove(p.caFile)
		return nil, err
	}
	go p.wait(out)
	return p, nil
}

// writeCAFile writes roots to a temporary file and returns its path. It appends the CAs that the
// environment already names, because [caEnv] overrides those variables.
func writeCAFile(roots []byte) (string, error) {
	f, err := os.CreateTemp("", "unibus-ca-*.pem")
	if err != nil {
		return "", err
	}
	for _, variable := range []string{"SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"} {
		if more, err := os.ReadFile(os.Getenv(variable)); err == nil {
			roots = slices.Concat(roots, []byte("\n"), more)
		}
	}
	_, err = f.Write(roots)
	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name())
	}
	return f.Name(), err
}

// child is the [process] that processHost starts: a process on this machine, together with its process group.
type child struct {
	cmd       *exec.Cmd
	ended     chan struct{} // closed when the command has exited
	done      chan struct{} // closed when, in addition, all output has been read
	guardPipe *os.File      // write end of the pipe that guardScript reads
	output    []*os.File    // read ends of stdout and stderr
	caFile    string        // temporary file; "" without TLS
}

func (p *child) start() error {
	const stdout, stderr, guard = 0, 1, 2
	var r, w [3]*os.File // the read and write ends of these three pipes
	for i := range r {
		var err error
		if r[i], w[i], err = os.Pipe(); err != nil {
			closeAll(append(r[:i], w[:i]...)...)
			return err
		}
	}
	defer closeAll(w[stdout], w[stderr], r[guard]) // the child has its own copies
	p.output, p.guardPipe = r[:guard], w[guard]
	p.cmd.Stdout, p.cmd.Stderr = w[stdout], w[stderr]
	p.cmd.ExtraFiles = r[guard:] // descriptor 3 in the child
	err := p.cmd.Start()
	if err != nil {
		closeAll(r[stdout], r[stderr], w[guard])
	}
	return err
}

// wait passes everything that the child prints to out, and closes p.ended and then p.done.
func (p *child) wait(out *output) {
	defer close(p.done)
	var readers sync.WaitGroup
	for i, from := range p.output {
		readers.Go(func() {
			isStderr := i == 1
			if out.read(from, isStderr) != nil {
				// The report lists this sentence among the things that were not checked.
				notExamined(out.rec, "The end of the application's output: a process outside its group kept it open.")
			}
		})
	}
	_ = p.cmd.Wait() // ProcessState has the result
	close(p.ended)
	readers.Wait()
}

func closeAll(pipes ...*os.File) {
	for _, f := range pipes {
		_ = f.Close() // a pipe has nothing to flush
	}
}

func (p *child) exited() <-chan struct{} { return p.ended }

func (p *child) signal(sig syscall.Signal) {
	// Package cluster has platform-independent numbers for these two signals. Translate them to the host's.
	hostSignals := map[syscall.Signal]syscall.Signal{cluster.SIGSTOP: proc.SIGSTOP, cluster.SIGCONT: proc.SIGCONT}
	_ = proc.SignalGroup(p.cmd.Process.Pid, cmp.Or(hostSignals[sig], sig)) // the group may be gone
}

func (p *child) doneWithin(d time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(d):
		return false
	}
}

// stop sends SIGTERM to the process group, kills it after at most grace, and releases the pipes and the CA file.
func (p *child) stop(grace time.Duration) exit {
	select {
	case <-p.ended:
		p.doneWithin(flushTimeout)
	default:
	}
	p.signal(syscall.SIGTERM)
	graceful := p.doneWithin(grace)
	p.signal(syscall.SIGKILL) // always needed, because the guard ignores SIGTERM
	closeAll(p.guardPipe)
	p.doneWithin(drainTimeout)
	closeAll(p.output...) // unblocks the readers if a process outside the group holds the pipes
	<-p.done
	_ = os.Remove(p.caFile) // there may be none
	end := exit{code: p.cmd.ProcessState.ExitCode(), text: p.cmd.ProcessState.String(), neededKill: !graceful}
	if end.code < 0 { // ended by a signal; report 128 without adding the signal number, which end.text names
		end.code = signalExitBase
	}
	return end
}
