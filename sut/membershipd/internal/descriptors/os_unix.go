//go:build unix

package descriptors

import (
	"context"
	"errors"
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"github.com/unibus/unibus/sut/base/proc"
)

// This file enforces the file descriptor budget on Unix. The kernel always assigns the lowest free descriptor number,
// so that number shows how close the process is to its limit. Each kind of [Use] has a threshold, and is refused once
// the lowest free number reaches it. The numbers above the thresholds remain for the store.

// lowestFree returns the lowest free descriptor number, which it finds by duplicating standard error. It returns
// math.MaxInt if no descriptor is free, and 0 if the number cannot be determined.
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

// Guard closes new connections while the use is over its threshold. Unlike [Use.Listener], it works on a port whose
// accept loop belongs to nats-server and cannot be wrapped. It runs until ctx ends. Until then it holds a duplicate of
// the socket, which keeps the port open.
//
// Guard wakes up for each incoming connection. While the use is over its threshold, Guard sets an expired deadline on
// l, which makes the server's accept loop pause, and accepts and closes the connections itself. The server's loop can
// win the race and accept every queued connection, so Guard also shortens the listen backlog.
func (u Use) Guard(ctx context.Context, l *net.TCPListener) error {
	socket, err := l.File()
	if err != nil {
		return err
	}
	defer socket.Close() //nolint:errcheck // a duplicate
	// Closing the socket ends the Read below.
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	// Thresholds are a sixteenth of the limit apart, so a full backlog takes only a quarter of the gap between two.
	const backlogDivisor = 64
	backlog := min(proc.FileLimit()/backlogDivisor, math.MaxInt16)
	// Calling listen on a listening socket changes its backlog.
	_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), backlog) }) // on failure, the old backlog remains
	// The callback always returns false, so Read calls it again whenever the socket becomes readable.
	err = raw.Read(func(fd uintptr) bool {
		for ctx.Err() == nil && !u.HasRoom() {
			// The server treats the timeout as a temporary error: it sleeps and retries (Server.acceptError).
			_ = l.SetDeadline(time.Unix(1, 0)) // fails once the server has closed l
			c, _, err := unix.Accept(int(fd))
			if err != nil { // usually an empty queue; the deadline stays until a connection arrives that fits
				return false
			}
			_ = unix.Close(c)
		}
		_ = l.SetDeadline(time.Time{})
		return false
	})
	if ctx.Err() != nil {
		return nil //nolint:nilerr // the error comes from closing the socket on cancellation
	}
	return err
}
