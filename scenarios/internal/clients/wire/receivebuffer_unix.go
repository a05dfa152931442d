//go:build unix

package wire

import "syscall"

func setReceiveBuffer(fd, bytes int) error {
	return syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_RCVBUF, bytes)
}
