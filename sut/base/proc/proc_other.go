//go:build !unix

package proc

import (
	"errors"
	"io/fs"
	"math"
	"syscall"
)

// These signals do not exist here.
const SIGUSR2, SIGSTOP, SIGCONT syscall.Signal = 0xfd, 0xfe, 0xff

// OwnGroup does nothing here.
func OwnGroup() *syscall.SysProcAttr { return nil }

// SignalGroup fails here.
func SignalGroup(int, syscall.Signal) error { return errors.ErrUnsupported }

// FileLimit knows no limit here.
func FileLimit() int { return math.MaxInt }

// Owns knows no owners here.
func Owns(fs.FileInfo) bool { return true }
