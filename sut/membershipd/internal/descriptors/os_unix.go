//go:build unix

package descriptors

import (
	"context"
	"errors"
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/proc"
)

// lowestFree returns the number of the next descriptor, or 0 if it is unknown.
func lowestFree() int {
	fd, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, 0)
	if errors.Is(err, unix.EMFILE) {
		return math.MaxInt
	} else if err != nil {
		return 0
	}
	_ = unix.Close(fd) // nothing was written
	return fd
}

// Guard is like Listener for a port whose accept loop belongs to nats-server. It runs until ctx ends, and keeps the
// port open so long.
//
// Guard wakes for each new connection. If that does not fit, a deadline makes the server's loop pause, and Guard
// closes what arrives. The loop may be faster and take all that waits, so Guard shortens the kernel's queue.
func (u Use) Guard(ctx context.Context, l *net.TCPListener) error {
	socket, err := l.File()
	if err != nil {
		return err
	}
	defer socket.Close() //nolint:errcheck // a duplicate
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	queue := min(proc.FileLimit()/64, math.MaxInt16)
	_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), queue) }) // a failure leaves the longer queue
	err = raw.Read(func(fd uintptr) bool {
		for ctx.Err() == nil && !u.Fits() {
			_ = l.SetDeadline(time.Unix(1, 0)) // fails once the server has closed l
			c, _, err := unix.Accept(int(fd))
			if err != nil {
				return false
			}
			_ = unix.Close(c)
		}
		_ = l.SetDeadline(time.Time{})
		return false
	})
	if ctx.Err() != nil {
		return nil //nolint:nilerr // that has closed the socket
	}
	return err
}
