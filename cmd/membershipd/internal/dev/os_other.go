//go:build !unix

package dev

import (
	"os"
	"syscall"
)

func childAttributes() *syscall.SysProcAttr { return nil }

func notifyOfRestart(chan<- os.Signal) {}
