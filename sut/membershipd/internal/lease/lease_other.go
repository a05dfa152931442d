//go:build !linux && !wasip1

package lease

import (
	"errors"
	"os"
)

func acquireLease(*os.File) error          { return errors.ErrUnsupported }
func releaseLease(*os.File)                {}
func isBreaking(*os.File) bool             { return false }
func duplicate(*os.File) (*os.File, error) { return nil, errors.ErrUnsupported }
func notifyOnBreak(chan<- os.Signal)       {}

const supported = false
