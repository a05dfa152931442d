package process

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/datadir"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

const (
	// signalBound is how long a process may take to stop or continue, on a loaded machine.
	signalBound = 10 * time.Second
	signalPoll  = time.Millisecond
	// endBound is how long Close waits for a killed process.
	endBound = 15 * time.Second

	logName    = "daemon.log"
	secretMode = 0o600
	dirMode    = 0o700
)

// node is one node. Each start of its daemon makes a new child process.
type node struct {
	id          cluster.NodeID
	cluster     *processes
	ports       ports
	dir         string // holds data/, conf/ and the log
	host.Faulty        // its Disk is nil unless the power can fail
	datadir.Local
	args []string

	mu       sync.Mutex
	config   launch.Node
	last     *child // nil until the first start
	earlier  []*child
	replaced string // path of the binary that replaced the cluster's own; "" for none
	closed   bool
}

// child is the daemon's process from a start to its exit.
type child struct {
	cmd     *exec.Cmd
	started time.Time
	done    chan struct{} // closed when the process is reaped

	mu   sync.Mutex
	exit cluster.Exit // complete once done is closed
}

func (c *child) running() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.done:
		return false
	default:
		return true
	}
}

func (n *node) dataDir() string { return filepath.Join(n.dir, "data") }
func (n *node) confDir() string { return filepath.Join(n.dir, "conf") }
func (n *node) logPath() string { return filepath.Join(n.dir, logName) }

// prepare writes the node's files.
func (n *node) prepare() error {
	n.dir = filepath.Join(n.cluster.home.Path, string(n.id))
	n.Local = datadir.Local{Node: n.id, Path: n.dataDir(), Omit: launch.Secret, KeepStopped: n.keepStopped}
	conf := n.confDir()
	for _, d := range []string{n.dataDir(), conf} {
		if err := os.MkdirAll(d, dirMode); err != nil {
			return fmt.Errorf("create directory of %s: %w", n.id, err)
		}
	}
	certs, err := n.cluster.Issue(n.id, n.Hosts())
	if err != nil {
		return err
	}
	addr := launch.Wire(n.cluster.spec.Layout(), n.id, n.cluster.links)
	addr.HTTP, addr.Monitor, addr.Websocket = n.ports.http.Addr, n.ports.monitor.Addr, n.ports.websocket.Addr
	n.config = launch.Node{ID: n.id, Spec: n.cluster.spec, DataDir: n.dataDir(), ConfDir: conf,
		Password: n.cluster.Password, TLS: certs, Addr: addr}
	l, err := launch.Render(n.config)
	if err != nil {
		return fmt.Errorf("prepare %s: %w", n.id, err)
	}
	n.args = l.Args
	for _, f := range l.Files {
		if err := os.WriteFile(f.Path, f.Content, secretMode); err != nil {
			return fmt.Errorf("prepare %s: %w", n.id, err)
		}
	}
	return nil
}

// ID is the node's name.
func (n *node) ID() cluster.NodeID { return n.id }

// Endpoints are on 127.0.0.1.
func (n *node) Endpoints() cluster.Endpoints {
	e := launch.Endpoints(n.cluster.spec, n.ports.client.Addr, n.ports.http.Addr, n.ports.monitor.Addr)
	e.Routes = n.ports.cluster.Addr
	if n.cluster.spec.Websocket {
		e.Websocket = n.ports.websocket.Addr
	}
	return e
}

// reapWait is how long State waits for a process that seems dead, before it looks again.
const reapWait = 20 * time.Millisecond

// State asks the kernel.
func (n *node) State(ctx context.Context) (cluster.State, error) {
	n.mu.Lock()
	l := n.last
	n.mu.Unlock()
	if l == nil {
		return cluster.State{ExitCode: -1}, nil
	}
	for l.running() {
		p, err := processState(l.cmd.Process.Pid)
		if err == nil && !p.zombie {
			return cluster.State{Running: true, Paused: p.paused, PID: l.cmd.Process.Pid, StartTime: p.start,
				Started: l.started}, nil
		}
		if err != nil && !gone(err) && l.running() {
			return cluster.State{}, fmt.Errorf("look at %s: %w", n.id, err)
		}
		// A dead process is reaped at once. If it is not, the system's answer was wrong, and waiting would never end.
		select {
		case <-l.done:
		case <-time.After(reapWait):
			if err := ctx.Err(); err != nil {
				return cluster.State{}, fmt.Errorf("look at %s: %w", n.id, err)
			}
		}
	}
	return cluster.State{Started: l.started, ExitCode: l.ended().Code}, nil
}

// Start implements cluster.Node. It fails if another program uses one of the node's ports.
func (n *node) Start(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.closed:
		return fmt.Errorf("start %s: the cluster is closed", n.id)
	case n.last.running():
		return fmt.Errorf("start %s: %w", n.id, cluster.ErrRunning)
	}
	if err := n.ports.free(); err != nil {
		return fmt.Errorf("start %s: %w", n.id, err)
	}
	l, err := n.start()
	if err != nil {
		return fmt.Errorf("start %s: %w", n.id, err)
	}
	if n.last != nil {
		n.earlier = append(n.earlier, n.last)
	}
	n.last = l
	return nil
}

func (n *node) start() (*child, error) {
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, secretMode)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	defer func() { _ = log.Close() }() // the child has its own descriptor
	cmd := exec.Command(n.program(), n.args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = n.dir, log, log
	cmd.Env = n.environment()
	cmd.SysProcAttr = attributes()
	c := &child{cmd: cmd, started: time.Now(), done: make(chan struct{})}
	if err := n.cluster.backend.starter.start(cmd); err != nil {
		return nil, err
	}
	if err := n.cluster.home.note(n.id, cmd.Process.Pid); err != nil {
		_ = cmd.Process.Kill() // it was just started
		_ = cmd.Wait()
		return nil, err
	}
	go c.reap(n.logPath(), &n.ports)
	return c, nil
}

func (n *node) environment() []string {
	const race = "GORACE=exitcode=0 atexit_sleep_ms=0" // a data race shows in the log, and changes no exit
	return []string{"HOME=" + n.dir, "PATH=/usr/bin:/bin", "TMPDIR=" + n.dir, race}
}

func (c *child) reap(log string, ports *ports) {
	_ = c.cmd.Wait() // ProcessState has the result
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exit.At, c.exit.Code = time.Now(), c.cmd.ProcessState.ExitCode()
	if c.exit.Code > 0 { // another program can take a port between the check in Start and the daemon's bind
		c.exit.TakenPort = ports.taken()
	}
	if ws, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		c.exit.Code = 128 + int(ws.Signal())
	}
	if info, err := os.Stat(log); err == nil {
		c.exit.LogEnd = info.Size()
	}
	close(c.done)
}

func (c *child) ended() cluster.Exit {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.exit
}

// signal sends native, which is this system's number of sig.
func (c *child) signal(sig, native syscall.Signal) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.cmd.Process.Signal(native)
	if err == nil {
		c.exit.Sent(sig, time.Now())
	}
	return err
}

var (
	_ cluster.Commanded = (*node)(nil)
	_ cluster.Watched   = (*node)(nil)
)

// Exits implements cluster.Watched.
func (n *node) Exits(ctx context.Context) ([]cluster.Exit, error) {
	if _, err := n.State(ctx); err != nil { // waits until a dead process is reaped
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var exits []cluster.Exit
	for _, c := range append(slices.Clone(n.earlier), n.last) {
		if c != nil && !c.running() {
			exits = append(exits, c.ended())
		}
	}
	return exits, nil
}

// Command implements cluster.Commanded.
func (n *node) Command(ctx context.Context, args ...string) (output string, exit int, err error) {
	cmd := exec.CommandContext(ctx, n.program(), args...)
	cmd.Dir, cmd.Env = n.dir, append(n.environment(), launch.Variables(n.args)...)
	cmd.SysProcAttr = attributes()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := n.cluster.backend.starter.start(cmd); err != nil {
		return "", 0, fmt.Errorf("run a command on %s: %w", n.id, err)
	}
	err = cmd.Wait()
	if _, ended := errors.AsType[*exec.ExitError](err); ctx.Err() != nil || err != nil && !ended {
		return out.String(), 0, fmt.Errorf("run a command on %s: %w", n.id, cmp.Or(context.Cause(ctx), err))
	}
	return out.String(), cmd.ProcessState.ExitCode(), nil
}

// signals are those of [cluster.Node], with their numbers on this system.
var signals = map[syscall.Signal]syscall.Signal{
	syscall.SIGKILL: syscall.SIGKILL, syscall.SIGTERM: syscall.SIGTERM, syscall.SIGHUP: syscall.SIGHUP,
	cluster.SIGSTOP: proc.SIGSTOP, cluster.SIGCONT: proc.SIGCONT, cluster.SIGUSR2: proc.SIGUSR2,
}

// Signal implements cluster.Node.
func (n *node) Signal(ctx context.Context, sig syscall.Signal) error {
	native, ok := signals[sig]
	if !ok {
		return fmt.Errorf("signal %s: %v is none of SIGKILL, SIGTERM, SIGSTOP, SIGCONT, SIGHUP, SIGUSR2", n.id, sig)
	}
	n.mu.Lock()
	l := n.last
	n.mu.Unlock()
	if !l.running() {
		return fmt.Errorf("signal %s: %w", n.id, cluster.ErrNotRunning)
	}
	if err := l.signal(sig, native); err != nil {
		if errors.Is(err, os.ErrProcessDone) || errors.Is(err, syscall.ESRCH) {
			err = cluster.ErrNotRunning
		}
		return fmt.Errorf("signal %s: %w", n.id, err)
	}
	if sig == syscall.SIGTERM || sig == syscall.SIGHUP || sig == cluster.SIGUSR2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, signalBound)
	defer cancel()
	if err := l.await(ctx, sig); err != nil {
		return fmt.Errorf("wait until %v has taken effect on %s: %w", sig, n.id, err)
	}
	return nil
}

func (c *child) await(ctx context.Context, sig syscall.Signal) error {
	t := time.NewTicker(signalPoll)
	defer t.Stop()
	for {
		if sig != syscall.SIGKILL {
			p, err := processState(c.cmd.Process.Pid)
			if err == nil && p.stopped == (sig == cluster.SIGSTOP) && p.paused == p.stopped {
				return nil
			}
		}
		select {
		case <-c.done:
			if sig == syscall.SIGKILL {
				return nil
			}
			return cluster.ErrNotRunning
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
}

// WaitExit returns when the process is reaped.
func (n *node) WaitExit(ctx context.Context) error {
	n.mu.Lock()
	l := n.last
	n.mu.Unlock()
	if l == nil {
		return nil
	}
	select {
	case <-l.done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait until %s has ended: %w", n.id, ctx.Err())
	}
}

// end kills the daemon for good and waits for its exit. A process in an uninterruptible system call
// survives SIGKILL for a while.
func (n *node) end() error {
	n.mu.Lock()
	n.closed = true
	l := n.last
	n.mu.Unlock()
	if l == nil {
		return nil
	}
	_ = l.cmd.Process.Kill() // fails only if it is dead
	t := time.NewTimer(endBound)
	defer t.Stop()
	select {
	case <-l.done:
		return nil
	case <-t.C:
		return fmt.Errorf("%s has not ended %v after SIGKILL", n.id, endBound)
	}
}

// Logs implements cluster.Node.
func (n *node) Logs(context.Context) (io.ReadCloser, error) {
	f, err := os.Open(n.logPath())
	if gone(err) {
		return io.NopCloser(strings.NewReader("")), nil // never started
	}
	if err != nil {
		return nil, fmt.Errorf("read log of %s: %w", n.id, err)
	}
	return f, nil
}
