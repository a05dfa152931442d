//go:build !linux

package rig

import (
	"errors"
	"time"
)

// ProcessorTime needs Linux.
func ProcessorTime(int) (time.Duration, error) { return 0, errors.ErrUnsupported }
