package lease

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
)

// This file has the Linux system calls for write leases. While a process holds a write lease on a file, the kernel
// blocks any attempt to open that file, and sends the holder SIGIO. This is called breaking the lease; see fcntl(2).

// fcntl calls fcntl(2) on f. It fails if f has been closed.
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

// acquireLease takes a write lease on f. It fails if the file is open elsewhere.
func acquireLease(f *os.File) error {
	_, errOwner := fcntl(f, syscall.F_SETOWN, os.Getpid()) // signal the process, not this thread
	_, err := fcntl(f, syscall.F_SETLEASE, syscall.F_WRLCK)
	return errors.Join(errOwner, err)
}

// releaseLease releases the lease explicitly, because closing f would not while a duplicate is open. It can fail only
// if the kernel has already ended the lease.
func releaseLease(f *os.File) { _, _ = fcntl(f, syscall.F_SETLEASE, syscall.F_UNLCK) }

// isBreaking reports whether somebody has tried to open f. During a lease break, F_GETLEASE returns the type that the
// lease must be downgraded to.
func isBreaking(f *os.File) bool {
	kind, err := fcntl(f, syscall.F_GETLEASE, 0)
	return err == nil && kind != syscall.F_WRLCK
}

// duplicate returns a second descriptor for the same open file, which shares its lease.
func duplicate(f *os.File) (*os.File, error) {
	fd, err := fcntl(f, syscall.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(fd, f.Name()), nil
}

func notifyOnBreak(breaking chan<- os.Signal) { signal.Notify(breaking, syscall.SIGIO) }

// supported says that this platform has leases.
const supported = true
