package membershipd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Linux keeps the pages of a failed fsync in its cache, and never writes them. The next start reads
// them there and finds nothing wrong, but a power failure then leaves a hole. So a node whose server
// has failed writes its latest files again before it starts.
const (
	// failedFile is in the data directory from the failure until the files are written. It needs no
	// sync: it must last only as long as the cache.
	failedFile = "server-failed"
	// rewriteWithin is how long before the failure a file must have changed.
	rewriteWithin = 10 * time.Minute
)

// noteFailure makes the next start rewrite the latest files. It does not wait for a disk that hangs.
func (s *storage) noteFailure() {
	await.AtMost(time.Second, func() {
		if err := os.WriteFile(filepath.Join(s.cfg.DataDir, failedFile), nil, durable.FileMode); err != nil {
			s.log.Warn("cannot note the failure; if fsync has failed, reboot this host before the next start", "error", err)
		}
	})
}

// rewriteAfterFailure makes sure that the disk has what the cache shows of the store.
func (s *storage) rewriteAfterFailure(ctx context.Context) error {
	note := filepath.Join(s.cfg.DataDir, failedFile)
	failed, err := os.Stat(note)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !workaround.FromContext(ctx).CountIfOn(workaround.SyncAfterCrash) {
		return nil // a note stays for a start with the workaround
	}
	if err == nil {
		s.log.Info("the server has failed before: writing its latest files again")
		s.guard.SetReason("writing the latest files again after a failure")
		defer s.guard.SetReason("")
		err = opening.RewriteChanged(storeDir(s.cfg.DataDir), failed.ModTime().Add(-rewriteWithin))
	}
	if err != nil {
		return fmt.Errorf("write the latest files again: %w", err)
	}
	return os.Remove(note)
}
