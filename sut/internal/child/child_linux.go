package child

import "syscall"

// DiesWithParent has the kernel kill the child if its parent dies first.
func DiesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
