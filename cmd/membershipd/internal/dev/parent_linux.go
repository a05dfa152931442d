package dev

import "syscall"

// dieWithParent makes the kernel kill the child if this process dies, so that no node is left behind.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
