package lease

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
)

// fcntl fails on a file that was closed meanwhile.
func fcntl(f *os.File, command, argument int) (result uintptr, err error) {
	conn, err := f.SyscallConn()
	if err != nil {
		return 0, err
	}
	var errno syscall.Errno
	err = conn.Control(func(fd uintptr) {
		result, _, errno = syscall.Syscall(syscall.SYS_FCNTL, fd, uintptr(command), uintptr(argument))
	})
	if errno != 0 {
		err = os.NewSyscallError("fcntl", errno)
	}
	return result, err
}

func take(f *os.File) error {
	_, errOwner := fcntl(f, syscall.F_SETOWN, os.Getpid()) // the signal is for the process, not for this thread
	_, err := fcntl(f, syscall.F_SETLEASE, syscall.F_WRLCK)
	return errors.Join(errOwner, err)
}

// drop ends a lease although a duplicate may be open. It fails only if the kernel has ended it.
func drop(f *os.File) { _, _ = fcntl(f, syscall.F_SETLEASE, syscall.F_UNLCK) }

func isWanted(f *os.File) bool {
	kind, err := fcntl(f, syscall.F_GETLEASE, 0)
	return err == nil && kind != syscall.F_WRLCK
}

func duplicate(f *os.File) (*os.File, error) {
	fd, err := fcntl(f, syscall.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(fd, f.Name()), nil
}

func notify(wanted chan<- os.Signal) { signal.Notify(wanted, syscall.SIGIO) }

const supported = true
