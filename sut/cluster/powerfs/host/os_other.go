//go:build !linux

package host

import (
	"fmt"
	"runtime"
	"syscall"
)

// Unavailable returns why this machine cannot mount these file systems, or "".
func Unavailable() string {
	return fmt.Sprintf("the file system that loses what was not synced needs FUSE on Linux, not %s", runtime.GOOS)
}

// Unshared returns why other users cannot use the mounts, or "".
func Unshared() string { return Unavailable() }

// Detach does nothing, as there are no mounts.
func Detach(string) error { return nil }

func mounts() []string { return nil }

func deserted(string) bool { return false }

func abort(string) error { return nil }

func attributes() *syscall.SysProcAttr { return nil }
