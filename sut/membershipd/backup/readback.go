package backup

import (
	"cmp"
	"errors"
	"io"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// This file checks a snapshot while it is being written to the backup file, by following the file
// with a second reader. The check thus sees what is in the file rather than what was received, and
// needs no separate pass.

// syncEvery is the number of bytes between background syncs, which leave little work for the final
// sync.
const syncEvery = 16 << 20

// readBack wraps content, a function that writes one stream's snapshot to the end of f, so that check
// reads the data back from f while it is still being written. The check and the syncs run in the
// background and never block the writer, because nats-server aborts a snapshot whose receiver stalls.
func readBack(f scratchFile, content func(io.Writer) error, check func(io.Reader) error) func(io.Writer) error {
	return func(out io.Writer) error {
		at, err := f.offset()
		if err != nil {
			return err
		}
		t := &fileTail{f: f, out: out, grown: make(chan struct{}, 1)}
		t.readOffset.Store(at)
		t.syncs.SetLimit(1)
		checked := make(chan error)
		go func() { checked <- check(t) }()
		err = content(t)
		close(t.grown)
		// Wait for both goroutines even after an error. A sync or write error takes precedence, because it
		// can also make the check fail.
		syncErr := t.syncs.Wait()
		checkErr := <-checked
		return cmp.Or(syncErr, err, checkErr)
	}
}

// A fileTail lets one reader follow a file while one writer appends to it.
type fileTail struct {
	f     scratchFile
	grown chan struct{} // signaled after each write, and closed after the last

	out      io.Writer // appends to f, without a buffer
	unsynced int       // bytes written since the last sync began
	syncs    errgroup.Group

	readOffset atomic.Int64 // the reader's position in f
}

func (t *fileTail) Write(p []byte) (int, error) {
	n, err := t.out.Write(p)
	select {
	case t.grown <- struct{}{}:
	default:
	}
	t.unsynced += n
	if t.unsynced < syncEvery {
		return n, err
	}
	if t.syncs.TryGo(t.sync) { // false while the previous sync is running
		t.unsynced = 0
	}
	return n, err
}

// sync flushes the file, and evicts the part that was already read back from the page cache.
func (t *fileTail) sync() error {
	err := t.f.file.Sync()
	dropPageCache(t.f.file, t.readOffset.Load())
	return err
}

// Read blocks at the end of the file until there is more data or the writer has finished.
func (t *fileTail) Read(p []byte) (int, error) {
	for growing := true; ; _, growing = <-t.grown {
		n, err := t.f.ReadAt(p, t.readOffset.Load())
		t.readOffset.Add(int64(n))
		if n > 0 {
			return n, nil
		}
		if !growing || !errors.Is(err, io.EOF) {
			return 0, err
		}
	}
}
