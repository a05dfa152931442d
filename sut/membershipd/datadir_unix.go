//go:build unix

package membershipd

import (
	"errors"
	"os"
	"syscall"
)

// releaseLock unlocks before it closes. A program that embeds the daemon may be starting a child, whose copy of the
// descriptor would keep the lock.
func releaseLock(f *os.File) error {
	return errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close())
}
