//go:build unix

package dev

import (
	"os"
	"os/signal"
	"syscall"
)

// childAttributes keeps the terminal's Ctrl-C from a node. With the starter's signal it would get two, and end at once.
func childAttributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(attr)
	return attr
}

func notifyOfRestart(c chan<- os.Signal) { signal.Notify(c, syscall.SIGUSR1) }
