package backup

import (
	"cmp"
	"errors"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// syncEvery is how many bytes are written between two syncs, so that the last one has little to do.
const syncEvery = 16 << 20

// readBack returns content for [writer.addFrom] that check reads from the file while it is being
// written. The disk works meanwhile, too. Neither holds up the writing: nats-server ends a snapshot
// whose receiver pauses.
func readBack(f *os.File, content func(io.Writer) error, check func(io.Reader) error) func(io.Writer) error {
	return func(out io.Writer) error {
		at, err := f.Seek(0, io.SeekCurrent)
		if err != nil {
			return err
		}
		t := &tail{f: f, out: out, grown: make(chan struct{}, 1)}
		t.at.Store(at)
		t.syncs.SetLimit(1)
		checked := make(chan error)
		go func() { checked <- check(t) }()
		err = content(t)
		close(t.grown)
		syncErr := t.syncs.Wait()
		checkErr := <-checked
		return cmp.Or(syncErr, err, checkErr)
	}
}

// tail is the growing end of a file, for one writer and one reader.
type tail struct {
	f     *os.File
	grown chan struct{} // closed after the last write

	out      io.Writer // appends to f, without a buffer
	unsynced int
	syncs    errgroup.Group

	at atomic.Int64 // of the reader
}

func (t *tail) Write(p []byte) (int, error) {
	n, err := t.out.Write(p)
	select {
	case t.grown <- struct{}{}:
	default:
	}
	t.unsynced += n
	if t.unsynced < syncEvery {
		return n, err
	}
	if t.syncs.TryGo(t.sync) {
		t.unsynced = 0
	}
	return n, err
}

func (t *tail) sync() error {
	err := t.f.Sync()
	uncache(t.f, t.at.Load())
	return err
}

func (t *tail) Read(p []byte) (int, error) {
	for growing := true; ; _, growing = <-t.grown {
		n, err := t.f.ReadAt(p, t.at.Load())
		t.at.Add(int64(n))
		if n > 0 {
			return n, nil
		}
		if !growing || !errors.Is(err, io.EOF) {
			return 0, err
		}
	}
}
