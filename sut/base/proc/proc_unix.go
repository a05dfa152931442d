//go:build unix

package proc

import (
	"io/fs"
	"math"
	"os"
	"syscall"
)

// The numbers of these signals on this system.
const (
	SIGSTOP = syscall.SIGSTOP
	SIGCONT = syscall.SIGCONT
	SIGUSR2 = syscall.SIGUSR2
)

// OwnGroup puts a child and all that it starts into a new process group. The terminal's Ctrl-C does not
// reach it there.
func OwnGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// SignalGroup signals the process group of a child that has [OwnGroup].
func SignalGroup(pid int, sig syscall.Signal) error { return syscall.Kill(-pid, sig) }

// FileLimit returns how many files and connections this process can open.
func FileLimit() int {
	var l syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) != nil {
		return math.MaxInt
	}
	return int(min(l.Cur, math.MaxInt))
}

// Owns reports whether a file belongs to the user of this process.
func Owns(file fs.FileInfo) bool {
	sys, ok := file.Sys().(*syscall.Stat_t)
	return !ok || int(sys.Uid) == os.Getuid()
}
