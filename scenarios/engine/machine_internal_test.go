package engine

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/base/machine"
)

// FakeDisk replaces the machine until the test ends. Its disk is full while the result holds true.
func FakeDisk(t *testing.T) (full *atomic.Bool) {
	t.Helper()
	full = new(atomic.Bool)
	readMachine = func(string) machine.Reading {
		if full.Load() {
			return machine.Reading{Disk: errors.New("the disk is full")}
		}
		return machine.Reading{}
	}
	t.Cleanup(func() { readMachine = machine.Read })
	return full
}
