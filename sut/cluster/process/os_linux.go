package process

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/unibus/unibus/sut/cluster"
)

// attributes put the daemon into a process group of its own, out of reach of the terminal's Ctrl-C.
// The kernel kills it with the harness.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// procState is the kernel's state of a process.
type procState struct {
	start   uint64 // clock ticks since boot
	paused  bool   // its first thread is stopped
	stopped bool   // all threads are stopped
	zombie  bool
}

// processState reads /proc. It returns fs.ErrNotExist if there is no such process.
func processState(pid int) (procState, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procState{}, ended(err)
	}
	s, err := p.Stat()
	if err != nil {
		return procState{}, ended(err)
	}
	l := procState{start: s.Starttime, paused: s.State == "T", zombie: dead(s)}
	l.stopped, err = allStopped(pid)
	return l, err
}

func processUsage(pid int) (cluster.ProcessUsage, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return cluster.ProcessUsage{}, err
	}
	s, err := p.Stat()
	return cluster.ProcessUsage{Memory: s.ResidentMemory(), Threads: s.NumThreads}, err
}

func dead(s procfs.ProcStat) bool { return s.State == "Z" || s.State == "X" }

// allStopped reports whether every thread has stopped. They stop one after the other.
func allStopped(pid int) (bool, error) {
	threads, err := procfs.AllThreads(pid)
	if err != nil {
		return false, ended(err)
	}
	for _, t := range threads {
		s, err := t.Stat()
		if gone(ended(err)) {
			continue // the thread has ended
		}
		if err != nil || s.State != "T" && !dead(s) {
			return false, err
		}
	}
	return len(threads) > 0, nil
}

// ended unifies the errors that /proc returns for a process that has just exited.
func ended(err error) error {
	if errors.Is(err, syscall.ESRCH) {
		return fs.ErrNotExist
	}
	return err
}
