//go:build unix

package dev

import (
	"os"
	"os/signal"
	"syscall"
)

// childAttributes puts a node in its own process group, so that the terminal's Ctrl-C does not reach it. Otherwise
// the node would get both that signal and our SIGTERM, and a second signal makes it exit without a clean shutdown.
func childAttributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true}
	dieWithParent(attr)
	return attr
}

func notifyRestart(c chan<- os.Signal) { signal.Notify(c, syscall.SIGUSR1) }
