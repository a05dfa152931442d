//go:build !linux && !wasip1

package lease

import (
	"errors"
	"os"
)

func take(*os.File) error                  { return errors.ErrUnsupported }
func drop(*os.File)                        {}
func isWanted(*os.File) bool               { return false }
func duplicate(*os.File) (*os.File, error) { return nil, errors.ErrUnsupported }
func notify(chan<- os.Signal)              {}

const supported = false
