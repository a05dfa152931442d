//go:build unix

package membershipd

import (
	"errors"
	"os"
	"syscall"
)

// releaseLock unlocks f and closes it. Closing alone is not enough: a program that embeds the daemon may be forking a
// child process, whose copy of the descriptor would keep the lock held.
func releaseLock(f *os.File) error {
	return errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_UN), f.Close())
}
