// Package gate holds back whoever reads an open file from its start, until a check has passed. It acts on
// one os.File, so other programs do not notice it. Nor do WriteAt, ReadAt, Sync and Close.
//
// A gate is the file's read lock, taken through syscall.RawConn. It leaves the file's offset at 1. An
// offset of 0 then tells that a reader has rewound the file, and waits.
package gate

import (
	"context"
	"io"
	"os"
	"sync"
)

// A Keeper decides about one gate.
type Keeper struct {
	Busy   func() bool // false rules out a reader, and saves Poll a system call
	Check  func() bool // false keeps the reader waiting for ever
	Opened func()      // after a check that has passed, the file's Close, or the end of the context
}

// A Set has the gates that are shut. The zero value is empty.
type Set struct {
	mu   sync.Mutex
	shut map[*gate]struct{}
}

type gate struct {
	file   *os.File
	busy   func() bool
	wanted chan struct{}
}

// Shut puts a gate on a file that has none. The caller keeps readers away until it returns.
func (s *Set) Shut(ctx context.Context, f *os.File, k Keeper) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if _, err := f.Seek(1, io.SeekStart); err != nil {
		return err
	}
	g := &gate{f, k.Busy, make(chan struct{})}
	locked, closed := make(chan error, 2), make(chan struct{})
	go func() {
		locked <- conn.Read(func(uintptr) bool {
			locked <- nil
			select {
			case <-g.wanted:
				if !k.Check() {
					select {}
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
	s.list(g, true)
	go func() {
		_ = conn.Read(func(uintptr) bool { return true }) // waits for the lock, or fails at the file's Close
		close(closed)
		s.list(g, false)
		k.Opened()
	}()
	return nil
}

func (s *Set) list(g *gate, shut bool) {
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

// Poll starts the check of each gate at which a reader waits, and reports whether there was one.
func (s *Set) Poll() (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for g := range s.shut {
		if !g.busy() {
			continue
		}
		if offset, err := g.file.Seek(0, io.SeekCurrent); err == nil && offset == 0 {
			found = true
			delete(s.shut, g)
			close(g.wanted)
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
