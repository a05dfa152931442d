package repair

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/gate"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const (
	watchInterval = time.Second          // between two searches for new blocks
	statsAtMost   = 256                  // files that one search tests for being gone or empty
	pollAtMost    = 8 * time.Millisecond // between two polls of the gates, while the disk is in use
	pollPerGate   = time.Microsecond     // added to that
	pageCached    = 5 * time.Second      // after a check, the kernel still has the bytes that verified
	appending     = 7 * time.Second      // after a write; the server expires its copy after ten
	maxPinned     = 256 << 20            // bytes of last blocks
)

// A watch keeps the running server from reading a block that has not just verified. It has the server keep
// each block open, and puts a gate on that file.
type watch struct {
	*Guard
	leadership *leadership.Owner

	set    *workaround.Set
	nc     *nats.Conn
	serves func() bool
	gates  gate.Set
	known  map[seam.Block]*watched // only search changes it, under Guard.mu
	round  int
	pinned uint64 // in this search
	noGate sync.Once
}

type watched struct {
	seam.Block

	path     string
	gated    atomic.Bool
	verified atomic.Int64 // Unix time in nanoseconds

	// Only search uses these.
	round   int // of the last search that found it
	turn    int // spreads the tests of files over the searches
	size    uint64
	written time.Time
	pin     seam.Cache
}

// Watch verifies each block in these accounts whenever the running server reads it from the disk,
// until ctx ends. serves tells whether the node takes clients.
func (g *Guard) Watch(ctx context.Context, nc *nats.Conn, serves func() bool, accounts ...string) error {
	w := &watch{Guard: g, set: workaround.FromContext(ctx), nc: nc, serves: serves,
		leadership: leadership.FromContext(ctx), known: map[seam.Block]*watched{}}
	g.watch.Store(w)
	context.AfterFunc(ctx, func() { g.watch.Store(nil) })
	disk, err := seam.DiskOf(g.server.Load())
	if err != nil || !w.set.On(workaround.BadRecord) || g.cfg.Policy == PolicyIgnore ||
		mutant.Planted == mutant.AuditSkipped {
		return err
	}
	go w.poll(ctx, disk)
	for {
		w.search(ctx, accounts)
		if !tick.Wait(ctx, watchInterval) {
			return nil
		}
	}
}

// poll finds the readers that wait at a gate. It rests while the disk does, and hurries after each reader.
func (w *watch) poll(ctx context.Context, disk seam.Disk) {
	pause := pollAtMost
	for await.Sleep(ctx, pause) {
		pause = min(2*pause, pollAtMost+time.Duration(w.gates.Len())*pollPerGate)
		disk.WhenInUse(ctx, func() {
			if w.gates.Poll() {
				pause = pollAtMost / 32
			}
		})
	}
}

// search protects new blocks, and forgets removed ones.
func (w *watch) search(ctx context.Context, accounts []string) {
	w.round++
	w.pinned = 0
	for _, name := range accounts {
		account, err := w.server.Load().LookupAccount(name)
		if err != nil {
			return // the server is stopping
		}
		seam.EachBlock(account, func(b seam.Block, last bool) { w.visit(ctx, b, last) })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.known, func(_ seam.Block, b *watched) bool { return b.round != w.round })
}

func (w *watch) visit(ctx context.Context, block seam.Block, last bool) {
	b := w.known[block]
	if b == nil {
		b = &watched{Block: block, path: block.Path(), turn: len(w.known)}
		w.mu.Lock()
		w.known[block] = b
		w.mu.Unlock()
	}
	b.round = w.round
	if last {
		b.Use(func(bool) { w.pin(b) })
	} else {
		b.pin = nil
	}
	hasTurn, empty := (b.turn+w.round)%(1+len(w.known)/statsAtMost) == 0, last && b.size == 0
	if hasTurn || !empty && w.lacksGate(b) {
		w.protect(ctx, b)
	}
}

// pin keeps the server's copy of a block that takes writes. Else each garbage collection would cost a check.
func (w *watch) pin(b *watched) {
	if size := b.Size(); size != b.size {
		b.size, b.written = size, time.Now()
	}
	if time.Since(b.written) > appending || w.pinned+b.size > maxPinned {
		b.pin = nil
		return
	}
	b.pin = b.Cache()
	w.pinned += b.size
}

// lacksGate is false for a block that still has the lease of a fast start, or finds no file descriptor.
func (w *watch) lacksGate(b *watched) bool {
	if b.gated.Load() || w.held.Holds(b.path) {
		return false
	}
	return w.canWatch(w.held.Room(w.gates.Len()))
}

func (w *watch) canWatch(err error) bool {
	if err != nil {
		w.noGate.Do(func() { w.log.Warn("cannot watch a block: only the scrub finds its damage", "error", err) })
	}
	return err == nil
}

// protect shuts the gate of a block.
func (w *watch) protect(ctx context.Context, b *watched) {
	b.Use(func(last bool) {
		if ctx.Err() != nil {
			if !last {
				b.Close() // a shutdown syncs each open file
			}
			return
		}
		info, err := os.Stat(b.path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && info.Size() == 0: // the server would pass no gate
			if b.Written() > 0 && !w.frozen.Load() {
				w.check(b, last)
			}
		case err == nil && w.lacksGate(b):
			b.gated.Store(w.shut(ctx, b, last))
		}
	})
}

func (w *watch) shut(ctx context.Context, b *watched, last bool) bool {
	file, err := b.Open(last)
	if !w.canWatch(err) || file == nil {
		return false
	}
	return w.canWatch(w.gates.Shut(ctx, file, gate.Keeper{
		Busy:  b.Locked,
		Check: func() bool { return w.check(b, last) },
		Opened: func() {
			b.Use(func(bool) { b.gated.Store(false) })
			w.protect(ctx, b)
		},
	}))
}

// check takes a block that the caller or a waiting reader has locked.
func (w *watch) check(b *watched, last bool) bool {
	const coarse = time.Second // the clock of a file system
	now, then := time.Now(), time.Unix(0, b.verified.Load())
	if now.Sub(then).Abs() < pageCached && unchangedSince(b.path, then.Add(-coarse)) {
		return true
	}
	block := store.Block{Path: b.path, Last: last, Written: b.Written()}
	if s, ok := w.locate(&block); ok {
		if found := verifyPatiently(s, block); found != nil {
			w.set.Count(workaround.BadRecord)
			w.stopFor(s, block, *found)
			return false
		}
	}
	b.verified.Store(now.UnixNano())
	return true
}

// freeze stops the stream of a block. It returns nil while the node starts or stops.
func (g *Guard) freeze(path string) (found *watch) {
	w := g.watch.Load()
	if w == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, b := range w.known {
		if b.path == path {
			b.FreezeStream()
			found = w
		}
	}
	return found
}
