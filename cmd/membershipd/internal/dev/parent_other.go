//go:build unix && !linux

package dev

import "syscall"

// dieWithParent has no effect here: the signal for a parent's death is Linux's.
func dieWithParent(*syscall.SysProcAttr) {}
