package proc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file locks files between processes. The kernel releases a lock when its holder ends.

const poll = 100 * time.Millisecond

// WaitForLock creates a file if it is missing, and waits for its lock. The lock lasts until the file is closed.
func WaitForLock(ctx context.Context, path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("create a lock: %w", err)
	}
	var locked bool
	await.Until(ctx, poll, func() bool {
		locked, err = TryLock(f)
		return locked || err != nil
	})
	if !locked {
		return nil, errors.Join(cmp.Or(err, ctx.Err()), f.Close())
	}
	return f, nil
}

// TryLock takes the exclusive lock of an open file without waiting. ok is false if another process
// holds it. The lock lasts until the file is closed.
func TryLock(f *os.File) (ok bool, err error) {
	if ok, err = tryLock(f); err != nil {
		return false, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
	return ok, nil
}
