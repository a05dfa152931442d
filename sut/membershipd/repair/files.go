package repair

import (
	"fmt"
	"os"
	"sync"

	"github.com/unibus/unibus/sut/store"
)

// The guard lists the store only through streams, logs and find. What these return has the keys, and
// reads held blocks without waiting.

func (g *Guard) streams() ([]store.Stream, error) { return g.own(g.cfg.Keys.Streams(g.cfg.DataDir)) }
func (g *Guard) logs() ([]store.Stream, error)    { return g.own(g.cfg.Keys.RaftGroups(g.cfg.DataDir)) }

func (g *Guard) find(target string, log bool) (store.Stream, bool) {
	s, ok := g.cfg.Keys.Find(g.cfg.DataDir, target, log)
	s.Open = g.open
	return s, ok
}

func (g *Guard) own(all []store.Stream, err error) ([]store.Stream, error) {
	for i := range all {
		all[i].Open = g.open
	}
	return all, err
}

func (g *Guard) open(path string) (*os.File, error) {
	if p := g.progress.Load(); p != nil {
		p.add(path)
	}
	return g.held.Open(path)
}

// progress counts the blocks that an audit or a repair has come to. Each counts once, so the figure
// stands still while a node waits and tries again. The deployment kit waits as long as it moves.
type progress struct {
	total int64 // 0 if unknown

	mu    sync.Mutex
	seen  map[string]bool
	bytes int64
}

// showProgress adds a figure to the reason until stop is called.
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

// suffix is "" for nil, and for less than one MiB.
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

// sizeOf is 0 for a file that is gone.
func sizeOf(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

func sizeOfAll(all []store.Stream) (bytes int64) {
	for _, s := range all {
		numbers, _ := s.BlockNumbers() // the audit reports it
		for _, n := range numbers {
			bytes += sizeOf(s.Block(n).Path)
		}
	}
	return bytes
}
