package faultd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	// signalBound is how long a signal may take to have its effect, on a loaded machine.
	signalBound = 10 * time.Second
	signalPoll  = time.Millisecond
	// commLen is the length to which the kernel cuts a program's name in comm.
	commLen = 15
)

func dead(s procfs.ProcStat) bool   { return s.State == "Z" || s.State == "X" }
func paused(s procfs.ProcStat) bool { return s.State == "T" }

// processes finds the daemon in the node's PID namespace and signals it.
type processes struct {
	proc  procfs.FS
	names []string
}

var (
	errNotRunning = &agent.Error{Code: agent.CodeNotRunning, Text: "the daemon does not run"}
	errNoKill     = agent.Unsupported(
		"cannot signal the daemon, which runs as another user: the agent needs the capability KILL")
)

func (p processes) handlers() []handler {
	read := func(context.Context, agent.None) (agent.Process, error) { return p.find() }
	return []handler{handle(agent.ReadProcess, concurrent, read), handle(agent.Signal, processOrder, p.signal),
		handle(agent.ReadCounters, concurrent, p.counters)}
}

func (p processes) counters(context.Context, agent.None) (agent.Counters, error) {
	daemon, err := p.running()
	if err != nil {
		return agent.Counters{}, err
	}
	return agent.CountersOf(daemon.PID)
}

// running returns the daemon's process, or errNotRunning.
func (p processes) running() (agent.Process, error) {
	found, err := p.find()
	if err == nil && !found.Running {
		err = errNotRunning
	}
	return found, err
}

// find returns the daemon's process. It fails if several processes match.
func (p processes) find() (agent.Process, error) {
	all, err := p.proc.AllProcs()
	if err != nil {
		return agent.Process{}, fmt.Errorf("list processes: %w", err)
	}
	var found []agent.Process
	for _, one := range all {
		if one.PID == 1 || one.PID == os.Getpid() { // 1 is the pause container's
			continue
		}
		s, err := one.Stat()
		if err != nil || dead(s) || !p.isDaemon(one, s.Comm) { // an error means that the process has ended
			continue
		}
		found = append(found, agent.Process{Running: true, Paused: paused(s), PID: s.PID, StartTime: s.Starttime,
			Comm: s.Comm, Usage: cluster.ProcessUsage{Memory: s.ResidentMemory(), Threads: s.NumThreads}})
	}
	switch len(found) {
	case 0:
		return agent.Process{}, nil
	case 1:
		return found[0], nil
	default:
		return agent.Process{}, fmt.Errorf("%d processes have the daemon's name, among them %d and %d: want one", len(found),
			found[0].PID, found[1].PID)
	}
}

// isDaemon compares comm, and the name of the executable where the agent may read it.
func (p processes) isDaemon(process procfs.Proc, comm string) bool {
	base := ""
	if exe, err := process.Executable(); err == nil && exe != "" {
		base = filepath.Base(strings.TrimSuffix(exe, " (deleted)"))
	}
	return slices.ContainsFunc(p.names, func(n string) bool {
		return n != "" && (n == base || comm == n[:min(len(n), commLen)])
	})
}

func (p processes) stat(pid int) (procfs.ProcStat, error) {
	process, err := p.proc.Proc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return process.Stat()
}

// signal signals the daemon and waits for the effect, except that of SIGTERM, SIGHUP and SIGUSR2.
func (p processes) signal(ctx context.Context, params agent.SignalParams) (agent.Process, error) {
	sig, err := checkSignal(params)
	if err != nil {
		return agent.Process{}, err
	}
	target, err := p.running()
	if err != nil {
		return target, err
	}
	if err := p.send(target, sig); err != nil {
		return target, err
	}
	if sig == syscall.SIGTERM || sig == syscall.SIGHUP || sig == syscall.SIGUSR2 {
		return target, nil
	}
	ctx, cancel := context.WithTimeout(ctx, signalBound)
	defer cancel()
	if err := p.await(ctx, target, sig); err != nil {
		return target, fmt.Errorf("wait for the effect of %v on process %d: %w", sig, target.PID, err)
	}
	return p.find()
}

func checkSignal(p agent.SignalParams) (syscall.Signal, error) {
	switch s := syscall.Signal(p.Signal); s {
	case syscall.SIGKILL, syscall.SIGTERM, syscall.SIGSTOP, syscall.SIGCONT, syscall.SIGHUP, syscall.SIGUSR2:
		return s, nil
	default:
		return 0, agent.BadRequest("cannot send signal %d: want SIGKILL, SIGTERM, SIGSTOP, SIGCONT, SIGHUP or SIGUSR2",
			p.Signal)
	}
}

// send signals through a pidfd, after checking that the PID has not been reused.
func (p processes) send(target agent.Process, sig syscall.Signal) error {
	fd, err := unix.PidfdOpen(target.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return errNotRunning
	}
	if err != nil {
		return fmt.Errorf("open process %d: %w", target.PID, err)
	}
	defer func() { _ = unix.Close(fd) }() // nothing to flush
	if s, err := p.stat(target.PID); err != nil || s.Starttime != target.StartTime {
		return errNotRunning
	}
	switch err := unix.PidfdSendSignal(fd, sig, nil, 0); {
	case err == nil:
		return nil
	case errors.Is(err, unix.ESRCH):
		return errNotRunning
	case errors.Is(err, unix.EPERM):
		return errNoKill
	default:
		return fmt.Errorf("signal process %d: %w", target.PID, err)
	}
}

func (p processes) await(ctx context.Context, target agent.Process, sig syscall.Signal) error {
	t := time.NewTicker(signalPoll)
	defer t.Stop()
	for {
		if done, err := p.effective(target, sig); done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-t.C:
		}
	}
}

// effective reports whether the signal has had its effect.
func (p processes) effective(target agent.Process, sig syscall.Signal) (bool, error) {
	s, err := p.stat(target.PID)
	gone := err != nil || dead(s) || s.Starttime != target.StartTime
	switch {
	case sig == syscall.SIGKILL:
		return gone, nil
	case gone:
		return false, errNotRunning
	case sig == syscall.SIGCONT:
		return !paused(s), nil
	default:
		return p.allStopped(target.PID), nil
	}
}

// allStopped reports whether every thread has stopped. They stop one after the other.
func (p processes) allStopped(pid int) bool {
	threads, err := p.proc.AllThreads(pid)
	if err != nil || len(threads) == 0 {
		return false
	}
	for _, t := range threads {
		s, err := t.Stat()
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
			continue // the thread has ended
		}
		if err != nil || !paused(s) && !dead(s) {
			return false
		}
	}
	return true
}
