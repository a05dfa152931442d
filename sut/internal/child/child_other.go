//go:build !linux

package child

import "syscall"

// DiesWithParent has no effect here: only Linux has a signal for a parent's death.
func DiesWithParent() *syscall.SysProcAttr { return nil }
