//go:build !linux

package child

import "syscall"

// DiesWithParent returns nil, because the parent-death signal is used only on Linux.
func DiesWithParent() *syscall.SysProcAttr { return nil }
