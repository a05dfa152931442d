//go:build !unix

package dev

import (
	"os"
	"syscall"
)

func childAttributes() *syscall.SysProcAttr { return nil }

func notifyRestart(chan<- os.Signal) {}
