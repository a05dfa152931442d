//go:build unix

package membershipd

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/unibus/unibus/sut/base/proc"
)

func TestCopyOfADescriptorKeepsNoLock(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lock, err := proc.WaitForLock(t.Context(), filepath.Join(dir, lockFile))
	if err != nil {
		t.Fatal(err)
	}
	ofChild, err := syscall.Dup(int(lock.Fd()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = syscall.Close(ofChild) }()
	if err := releaseLock(lock); err != nil {
		t.Fatal(err)
	}
	release, err := lockDataDir(dir)
	if err == nil {
		err = release()
	}
	if err != nil {
		t.Error(err)
	}
}
