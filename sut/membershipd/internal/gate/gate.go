// Package gate blocks a goroutine that reads an open file from the start, until a check of the file has passed. The
// daemon uses it to verify a message block that nats-server already has open, before the server loads it.
//
// A gate is the read lock of one os.File, held through syscall.RawConn. It blocks Read on that os.File only: WriteAt,
// ReadAt, Sync, Close and other processes are unaffected.
//
// A lock does not reveal that somebody is waiting for it, so shutting a gate also moves the file offset to 1. A reader
// seeks to 0 before it reads. When [Set.Poll] finds an offset of 0, it knows that a reader is waiting, and starts the
// check.
package gate

import (
	"context"
	"io"
	"os"
	"sync"
)

// Callbacks holds the callbacks of one gate.
type Callbacks struct {
	MayHaveReader func() bool // whether there may be a reader; false saves Poll a system call
	Check         func() bool // whether the reader may proceed; false blocks it forever
	OnOpen        func()      // called after the check passes, the file is closed, or the context ends
}

// A Set holds the gates that are shut. The zero value is an empty set.
type Set struct {
	mu   sync.Mutex
	shut map[*gate]struct{}
}

type gate struct {
	file          *os.File
	mayHaveReader func() bool
	readerWaiting chan struct{} // closed by Poll when a reader is waiting
}

// BlockReads puts a gate on a file, which must not already have one. The caller must keep readers away until BlockReads
// returns.
func (s *Set) BlockReads(ctx context.Context, f *os.File, k Callbacks) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if _, err := f.Seek(1, io.SeekStart); err != nil {
		return err
	}
	g := &gate{file: f, mayHaveReader: k.MayHaveReader, readerWaiting: make(chan struct{})}
	// The first goroutine holds the read lock for as long as its callback runs. The first value on locked is nil once
	// it has the lock, or the error if it cannot get it. The buffer has room for the second value, which is unused.
	locked := make(chan error, 2)
	closed := make(chan struct{})
	go func() {
		locked <- conn.Read(func(uintptr) bool {
			locked <- nil
			select {
			case <-g.readerWaiting:
				if !k.Check() {
					select {} // never let the reader see a file that failed the check
				}
			case <-closed:
			case <-ctx.Done():
			}
			return true
		})
	}()
	if err := <-locked; err != nil {
		return err
	}
	s.setShut(g, true)
	go func() {
		// This second read queues behind the gate. It returns when the gate opens, or fails when the file is closed.
		// In the latter case, closing the channel makes the first goroutine release the lock.
		_ = conn.Read(func(uintptr) bool { return true })
		close(closed)
		s.setShut(g, false)
		k.OnOpen()
	}()
	return nil
}

func (s *Set) setShut(g *gate, shut bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shut == nil {
		s.shut = map[*gate]struct{}{}
	}
	if shut {
		s.shut[g] = struct{}{}
	} else {
		delete(s.shut, g)
	}
}

// Poll starts the check of every gate at which a reader is waiting, and reports whether there was such a gate.
func (s *Set) Poll() (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := range s.shut {
		if !g.mayHaveReader() {
			continue
		}
		if offset, err := g.file.Seek(0, io.SeekCurrent); err == nil && offset == 0 {
			found = true
			delete(s.shut, g)
			close(g.readerWaiting)
		}
	}
	return found
}

// Len returns the number of gates that are shut.
func (s *Set) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.shut)
}
