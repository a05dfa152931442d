//go:build unix && !linux

package dev

import "syscall"

// dieWithParent does nothing: the parent-death signal is used only on Linux.
func dieWithParent(*syscall.SysProcAttr) {}
