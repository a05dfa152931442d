package repair

import (
	"fmt"
	"os"
	"sync"

	"github.com/unibus/unibus/sut/store"
)

// This file is how the Guard, which verifies and repairs a node's store, opens the store's files and reports its
// progress. The Guard must look up streams and Raft logs only through streams, logs and find. The values that they
// return carry the encryption keys, and open files through Guard.open, which does not block on the Guard's own leases.
//
// A lease is a kernel lock that blocks every attempt to open a file. The Guard takes one on each block (message file)
// that it has not verified yet, to keep the server away from it. Such a block is "held"; see faststart.go. Every block
// that is opened here also counts towards the progress figure that a starting node reports.

func (g *Guard) streams() ([]store.Stream, error) {
	return g.withOpener(g.cfg.Keys.Streams(g.cfg.DataDir))
}
func (g *Guard) logs() ([]store.Stream, error) {
	return g.withOpener(g.cfg.Keys.RaftGroups(g.cfg.DataDir))
}

// find looks up a stream by "ACCOUNT/STREAM", or a Raft log if log is true.
func (g *Guard) find(target string, log bool) (store.Stream, bool) {
	s, ok := g.cfg.Keys.Find(g.cfg.DataDir, target, log)
	s.Open = g.open
	return s, ok
}

// findStream looks up a stream by "ACCOUNT/STREAM".
func (g *Guard) findStream(target string) (store.Stream, bool) {
	return g.find(target, false /* log */)
}

func (g *Guard) withOpener(all []store.Stream, err error) ([]store.Stream, error) {
	for i := range all {
		all[i].Open = g.open
	}
	return all, err
}

// open opens a file even if it is held, and counts it towards the progress.
func (g *Guard) open(path string) (*os.File, error) {
	if p := g.progress.Load(); p != nil {
		p.add(path)
	}
	return g.held.Open(path)
}

// progress counts the bytes of the blocks that an audit or repair has opened. Each block counts only once, so that the
// figure stands still while the node merely retries. The deployment kit keeps waiting for a node as long as the figure
// changes.
type progress struct {
	total int64 // 0 if unknown

	mu    sync.Mutex
	seen  map[string]bool
	bytes int64
}

// showProgress appends a progress figure to [Guard.Reason] until stop is called.
func (g *Guard) showProgress(total int64) (stop func()) {
	g.progress.Store(&progress{total: total, seen: map[string]bool{}})
	return func() { g.progress.Store(nil) }
}

func (p *progress) add(path string) {
	size := sizeOf(path)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.seen[path] {
		p.seen[path] = true
		p.bytes += size
	}
}

// suffix formats the progress for appending to a sentence. It returns "" if p is nil or the amounts are below 1 MiB.
func (p *progress) suffix() string {
	if p == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.total>>20 > 0:
		return fmt.Sprintf(" (%d MiB of %d MiB)", p.bytes>>20, p.total>>20)
	case p.bytes>>20 > 0:
		return fmt.Sprintf(" (%d MiB read)", p.bytes>>20)
	}
	return ""
}

// sizeOf returns a file's size, or 0 if it cannot be determined.
func sizeOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

func sizeOfAll(all []store.Stream) (bytes int64) {
	for _, s := range all {
		numbers, _ := s.BlockNumbers() // the audit reports this error
		for _, n := range numbers {
			bytes += sizeOf(s.Block(n).Path)
		}
	}
	return bytes
}
