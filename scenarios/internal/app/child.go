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

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/proc"
)

const (
	flushWait = time.Second     // for children that pass on the output of an application that has exited
	drainWait = 5 * time.Second // for the output that is left after SIGKILL
)

// guard runs a command. When chaos dies, descriptor 3 is closed and the whole process group is killed.
const guard = `(trap '' TERM HUP; read -r _ <&3; kill -9 0) >/dev/null 2>&1 & exec 3<&-; exec "$@"`

// children is the host of child processes. They inherit the environment.
type children struct{}

func (children) harnessIP() string          { return "127.0.0.1" }
func (children) healthURL(c command) string { return c.Health }

func (children) start(_ context.Context, c command, out *output) (_ process, err error) {
	args := []string{"sh", "-c", "trap exit TERM; " + c.Run} // the shell outlives SIGTERM until its command has ended
	if c.Run == "" {
		args = append([]string{c.Program}, c.Args...)
	}
	p := &child{cmd: exec.Command("sh", append([]string{"-c", guard, "sh"}, args...)...), ended: make(chan struct{}),
		done: make(chan struct{})}
	// Python keeps what it prints to a pipe in a buffer, which SIGTERM discards.
	env := append(os.Environ(), "PYTHONUNBUFFERED=1")
	if c.roots != nil {
		if p.roots, err = writeRoots(c.roots); err != nil {
			return nil, fmt.Errorf("write the authorities: %w", err)
		}
		env = append(env, trusting(p.roots)...)
	}
	p.cmd.Dir, p.cmd.Env, p.cmd.SysProcAttr = c.Dir, slices.Concat(env, c.environ), proc.OwnGroup()
	if err := p.start(); err != nil {
		_ = os.Remove(p.roots)
		return nil, err
	}
	go p.wait(out)
	return p, nil
}

// writeRoots keeps the authorities that the variables have named so far.
func writeRoots(roots []byte) (string, error) {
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

// child is a process group.
type child struct {
	cmd    *exec.Cmd
	ended  chan struct{} // the command has ended
	done   chan struct{} // and so has the output of all its children
	hold   *os.File      // see guard
	output []*os.File
	roots  string // a file; "" for none
}

func (p *child) start() error {
	var r, w [3]*os.File // standard output, standard error, the guard's
	for i := range r {
		var err error
		if r[i], w[i], err = os.Pipe(); err != nil {
			closeAll(append(r[:i], w[:i]...)...)
			return err
		}
	}
	defer closeAll(w[0], w[1], r[2]) // the application has its own
	p.hold, p.output, p.cmd.ExtraFiles, p.cmd.Stdout, p.cmd.Stderr = w[2], r[:2], r[2:], w[0], w[1]
	err := p.cmd.Start()
	if err != nil {
		closeAll(r[0], r[1], w[2])
	}
	return err
}

func (p *child) wait(out *output) {
	defer close(p.done)
	var readers sync.WaitGroup
	for i, from := range p.output {
		readers.Go(func() {
			if out.read(from, i == 1) != nil {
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
	here := map[syscall.Signal]syscall.Signal{cluster.SIGSTOP: proc.SIGSTOP, cluster.SIGCONT: proc.SIGCONT}
	_ = proc.SignalGroup(p.cmd.Process.Pid, cmp.Or(here[sig], sig)) // the group may be gone
}

func (p *child) doneWithin(d time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(d):
		return false
	}
}

func (p *child) stop(grace time.Duration) exit {
	select {
	case <-p.ended:
		p.doneWithin(flushWait)
	default:
	}
	p.signal(syscall.SIGTERM)
	gently := p.doneWithin(grace)
	p.signal(syscall.SIGKILL) // also the guard
	closeAll(p.hold)
	p.doneWithin(drainWait)
	closeAll(p.output...)
	<-p.done
	_ = os.Remove(p.roots) // there may be none
	end := exit{code: p.cmd.ProcessState.ExitCode(), text: p.cmd.ProcessState.String(), forced: !gently}
	if end.code < 0 {
		end.code = bySignal
	}
	return end
}
