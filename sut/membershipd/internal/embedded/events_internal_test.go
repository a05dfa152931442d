package embedded

import (
	"errors"
	"log/slog"
	"sync"
	"syscall"
	"testing"
)

// TestClientsWordsStopNoNode: nats-server puts the name of a client into the format of its errors.
func TestClientsWordsStopNoNode(t *testing.T) {
	for format, stops := range map[string]bool{
		`192.0.2.1:5 - cid:9 - "v1:go:Critical write error" - authentication error%v`: false,
		"Filestore [ORDERS] Critical write error: %v":                                 true,
	} {
		stopped := false
		NewEvents(slog.New(slog.DiscardHandler), nil, func(error) { stopped = true }).Errorf(format, syscall.EIO)
		if stopped != stops {
			t.Errorf("%s: want a stop: %t", format, stops)
		}
	}
}

// TestEndedRaftGroupIsFatal: nats-server stops a Raft group after a disk error and runs on. The
// daemon must not.
func TestEndedRaftGroupIsFatal(t *testing.T) {
	fatal := make(chan error, 2)
	l := NewEvents(slog.New(slog.DiscardHandler), nil, func(err error) { fatal <- err })
	l.Errorf("RAFT [%s - %s] Some other error", "n1", "g")
	if len(fatal) != 0 {
		t.Error("any error ends it")
	}
	l.Errorf("RAFT [n1 - g] Critical write error: %v", syscall.EIO)
	l.Errorf("RAFT [n1 - h] Critical write error: %v", syscall.EIO)
	select {
	case err := <-fatal:
		if !errors.Is(err, ErrFailed) {
			t.Errorf("it ends with %v", err)
		}
	default:
		t.Error("it runs on")
	}
}

// A stream applies no more entries after one that did not fit on the disk. nats-server deals with
// its other errors itself.
//
//workaround:unit log-deleted
func TestFullDiskEndsTheStream(t *testing.T) {
	full := errors.New("write 1.blk: no space left on device")
	for cause, ends := range map[error]bool{full: true, errors.New("last sequence mismatch"): false} {
		fatal, wentOn := make(chan error, 1), false
		l := NewEvents(slog.New(slog.DiscardHandler), nil, func(err error) { fatal <- err })
		var stream sync.WaitGroup
		stream.Go(func() {
			l.Errorf("Error applying stream entries to '%s > %s': %v", "BUS", "ORDERS", cause)
			wentOn = true
		})
		stream.Wait()
		if wentOn == ends || (len(fatal) == 1) != ends {
			t.Errorf("%v: the stream went on: %v, fatal errors: %d", cause, wentOn, len(fatal))
		}
	}
}
