// Package lease makes the kernel hold back whoever opens a file, until a check has passed. That
// includes the threads of this process. It uses the write leases of Linux, see fcntl(2).
//
// The kernel waits no longer than /proc/sys/fs/lease-break-time, 45 s by default.
package lease

import (
	"errors"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
)

// sweepInterval is how long a removed file may keep its space. Removing does not break a lease.
const sweepInterval = 5 * time.Second

var errTooMany = errors.New("the limit of open files leaves no more for blocks")

// A Set holds files. The zero value is empty, and an empty set runs no goroutine.
type Set struct {
	mu       sync.Mutex
	files    map[string]*held
	bytes    atomic.Int64
	watching bool
}

type held struct {
	file    *os.File
	size    int64
	check   func() bool
	checked bool // the check has begun; only watch uses it
}

// Hold calls check when somebody first opens the file. If check returns true, the file is released.
// Otherwise the opener goes on waiting. Hold fails if the file is open, or the system has no leases.
// A file that is held already keeps its check.
func (s *Set) Hold(path string, check func() bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[path] != nil {
		return nil
	}
	if err := roomBeside(len(s.files)); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	if !s.watching {
		wanted := make(chan os.Signal, 1)
		notify(wanted)
		s.files, s.watching = map[string]*held{}, true
		go s.watch(wanted)
	}
	info, err := f.Stat()
	if err := errors.Join(err, take(f)); err != nil {
		return errors.Join(err, f.Close())
	}
	s.files[path] = &held{file: f, size: info.Size(), check: check}
	s.bytes.Add(info.Size())
	return nil
}

// Room fails if the held files and so many others use up the file descriptors for blocks.
func (s *Set) Room(others int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return roomBeside(len(s.files) + others)
}

func roomBeside(open int) error {
	if !supported || open >= descriptors.MaxBlocks() || !descriptors.Blocks.Fits() {
		return errTooMany
	}
	return nil
}

// Open opens any file for ReadAt. It does not wait for a held one, and does not start its check.
func (s *Set) Open(path string) (*os.File, error) {
	s.mu.Lock()
	if h := s.files[path]; h != nil && !removed(h.file) {
		defer s.mu.Unlock()
		return duplicate(h.file)
	}
	s.mu.Unlock()
	return os.Open(path)
}

// Release lets everybody open a file, without its check.
func (s *Set) Release(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.files[path]; h != nil {
		delete(s.files, path)
		s.bytes.Add(-h.size)
		drop(h.file)
		_ = h.file.Close() // opened for reading
	}
}

// ReleaseAll empties the set.
func (s *Set) ReleaseAll() {
	for _, h := range s.all() {
		s.Release(h.file.Name())
	}
}

// Holds reports whether a file is held.
func (s *Set) Holds(path string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.files[path] != nil
}

// Bytes is the size of all held files.
func (s *Set) Bytes() int64 { return s.bytes.Load() }

func (s *Set) all() []*held {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.files))
}

// watch runs the checks until the set is empty. The signal does not tell which file is wanted.
func (s *Set) watch(wanted chan os.Signal) {
	defer signal.Stop(wanted)
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for s.keepWatching() {
		sweeping := false
		select {
		case <-wanted:
		case <-sweep.C:
			sweeping = true
		}
		for _, h := range s.all() {
			switch {
			case h.checked:
			case isWanted(h.file):
				h.checked = true
				go s.runCheck(h, slots)
			case sweeping && removed(h.file):
				s.Release(h.file.Name())
			}
		}
	}
}

func (s *Set) keepWatching() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watching = len(s.files) > 0
	return s.watching
}

func (s *Set) runCheck(h *held, slots chan struct{}) {
	slots <- struct{}{}
	defer func() { <-slots }()
	if h.check() {
		s.Release(h.file.Name())
	}
}

// removed reports whether the name of a file leads to another one now, or to none.
func removed(f *os.File) bool {
	own, errOwn := f.Stat()
	named, err := os.Stat(f.Name())
	return errOwn == nil && (errors.Is(err, os.ErrNotExist) || err == nil && !os.SameFile(own, named))
}
