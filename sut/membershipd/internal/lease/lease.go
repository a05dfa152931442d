// Package lease makes the kernel block any attempt to open a file until a check of the file has passed. That includes
// attempts by this process, so the daemon can verify a message block just before nats-server first reads it.
//
// It uses Linux write leases; see fcntl(2). Opening a leased file "breaks" the lease: the kernel sends SIGIO to the
// holder, and blocks the opener until the lease is released. It blocks for no longer than
// /proc/sys/fs/lease-break-time, 45 s by default, so the caller must act on a failed check within that time.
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

// sweepInterval is how often the set looks for deleted files. Deleting a file does not break its lease, and the open
// descriptor keeps its disk space allocated.
const sweepInterval = 5 * time.Second

var errTooMany = errors.New("too close to the open file limit to hold another block open")

// A Set holds leases on files. The zero value is an empty set. Its goroutine runs only while it holds files.
type Set struct {
	mu       sync.Mutex
	files    map[string]*heldFile
	bytes    atomic.Int64
	watching bool // the watch goroutine is running
}

type heldFile struct {
	file         *os.File
	size         int64
	check        func() bool
	checkStarted bool // used only by watch
}

// Hold takes a lease on a file, and calls check when the file is next opened. If check returns true, the lease is
// released. Otherwise the opener stays blocked.
//
// Hold fails if the file is already open, if descriptors are scarce, or if the platform has no leases. If the file is
// already held, Hold does nothing and the earlier check remains.
func (s *Set) Hold(path string, check func() bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.files[path] != nil {
		return nil
	}
	if err := checkDescriptorBudget(len(s.files)); err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	if !s.watching {
		breaking := make(chan os.Signal, 1)
		notifyOnBreak(breaking)
		s.files = map[string]*heldFile{}
		s.watching = true
		go s.watch(breaking)
	}
	info, err := f.Stat()
	if err := errors.Join(err, acquireLease(f)); err != nil {
		return errors.Join(err, f.Close())
	}
	s.files[path] = &heldFile{file: f, size: info.Size(), check: check}
	s.bytes.Add(info.Size())
	return nil
}

// Room returns an error if the held files, plus the given number of other open blocks, exhaust the descriptor budget
// for blocks. It always fails on a platform without leases.
func (s *Set) Room(others int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return checkDescriptorBudget(len(s.files) + others)
}

// checkDescriptorBudget returns an error unless another block may be held open, in addition to the given number. Each
// lease costs a descriptor, so blocks have a limit of their own, and must also leave descriptors for other uses.
func checkDescriptorBudget(open int) error {
	if !supported || open >= descriptors.MaxBlocks() || !descriptors.Blocks.HasRoom() {
		return errTooMany
	}
	return nil
}

// Open opens a file, held or not, without blocking and without triggering its check. Use only ReadAt on the result,
// because for a held file it is a duplicate that shares the file offset.
func (s *Set) Open(path string) (*os.File, error) {
	s.mu.Lock()
	if h := s.files[path]; h != nil && !removed(h.file) {
		defer s.mu.Unlock()
		return duplicate(h.file)
	}
	s.mu.Unlock()
	return os.Open(path)
}

// Release releases the lease on a file without running its check.
func (s *Set) Release(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.files[path]; h != nil {
		delete(s.files, path)
		s.bytes.Add(-h.size)
		releaseLease(h.file)
		_ = h.file.Close() // opened for reading
	}
}

// ReleaseAll releases all leases.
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

// Bytes returns the total size of the held files.
func (s *Set) Bytes() int64 { return s.bytes.Load() }

func (s *Set) all() []*heldFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.files))
}

// watch starts the checks, and returns when the set is empty. SIGIO does not say which lease is being broken, so watch
// queries every file.
func (s *Set) watch(breaking chan os.Signal) {
	defer signal.Stop(breaking)
	sweep := time.NewTicker(sweepInterval)
	defer sweep.Stop()
	slots := make(chan struct{}, runtime.GOMAXPROCS(0)) // limits the number of concurrent checks
	for s.keepWatching() {
		sweeping := false
		select {
		case <-breaking:
		case <-sweep.C:
			sweeping = true
		}
		for _, h := range s.all() {
			switch {
			case h.checkStarted:
			case isBreaking(h.file):
				h.checkStarted = true
				go s.runCheck(h, slots)
			case sweeping && removed(h.file):
				s.Release(h.file.Name())
			}
		}
	}
}

// keepWatching reports whether any file is held. If not, it records that watch is exiting.
func (s *Set) keepWatching() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watching = len(s.files) > 0
	return s.watching
}

func (s *Set) runCheck(h *heldFile, slots chan struct{}) {
	slots <- struct{}{}
	defer func() { <-slots }()
	if h.check() {
		s.Release(h.file.Name())
	}
}

// removed reports whether f has been deleted or replaced since it was opened.
func removed(f *os.File) bool {
	opened, errOpened := f.Stat()
	named, err := os.Stat(f.Name())
	if errOpened != nil {
		return false
	}
	if err != nil {
		return errors.Is(err, os.ErrNotExist)
	}
	return !os.SameFile(opened, named)
}
