package child

import "syscall"

// DiesWithParent returns process attributes that make the kernel kill the child when its parent dies.
func DiesWithParent() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
