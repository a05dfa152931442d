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

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/gate"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// This file verifies a block, one of a stream's message files, each time the running server loads it from disk. A
// block can become damaged between two passes of the scrub (the background check of all files), and nats-server
// silently drops the rest of a block at the first bad record.
//
// The watch makes the server keep each block's file open, and shuts a gate on that file, which blocks reads of it (see
// package gate):
//
//	1. The server starts to load the block, and blocks at the gate.
//	2. poll notices the waiting reader, and check verifies the block.
//	3. If the block is healthy, the gate opens, and is shut again for the next load.
//	   If it is damaged, the reader stays blocked and the node stops (stop.go).
//
// A periodic search finds new blocks. It also checks for missing and empty files, which no gate can catch.
//
// The watch does not verify a load in these cases:
//   - The block has no gate: no search has found it yet, or there is no file descriptor to spare.
//   - The block was verified within checkValidFor, and its file has not changed since.
//   - The block was skipped at startup, and faststart.go verifies it when the server first opens it.
//   - check cannot find the block's stream on disk.

const (
	watchInterval     = time.Second          // between searches for new blocks
	maxStatsPerSearch = 256                  // files that one search checks for being missing or empty
	maxPollInterval   = 8 * time.Millisecond // between polls of the gates, while the disk is in use
	pollPerGate       = time.Microsecond     // added to maxPollInterval for each gate
	checkValidFor     = 5 * time.Second      // how long verified bytes are assumed to stay in the page cache
	pinDuration       = 7 * time.Second      // after a write; the server expires its cache after 10 s
	maxPinned         = 256 << 20            // total bytes of pinned block caches
)

// A watch verifies blocks before the running server loads them.
type watch struct {
	*Guard
	leadership *leadership.Owner

	workarounds *workaround.Set
	nc          *nats.Conn
	serves      func() bool // reports whether the node accepts clients
	gates       gate.Set
	known       map[seam.Block]*watchedBlock // written only by search, under Guard.mu
	round       int                          // number of the current search
	pinnedBytes uint64                       // bytes pinned so far in the current search
	gateWarning sync.Once                    // logs the first failure to shut a gate
}

// watchedBlock is the watch's state for one block.
type watchedBlock struct {
	seam.Block

	path       string
	gated      atomic.Bool  // a gate is shut on the file
	verifiedAt atomic.Int64 // time of the last successful check, in Unix nanoseconds

	// Only search uses these.
	lastSeenRound int        // the last search that found the block
	statOffset    int        // offset that spreads the file checks over the searches
	size          uint64     // bytes, when the block was last seen as its stream's last
	writtenAt     time.Time  // when size last changed
	pinnedCache   seam.Cache // keeps the cache from being freed; see watch.pin
}

// Watch verifies each block in the given accounts whenever the running server loads it from disk, until ctx ends. The
// serves function reports whether the node accepts clients.
func (g *Guard) Watch(ctx context.Context, nc *nats.Conn, serves func() bool, accounts ...string) error {
	w := &watch{Guard: g, workarounds: workaround.FromContext(ctx), nc: nc, serves: serves,
		leadership: leadership.FromContext(ctx), known: map[seam.Block]*watchedBlock{}}
	g.watch.Store(w)
	context.AfterFunc(ctx, func() { g.watch.Store(nil) })
	disk, err := seam.DiskOf(g.server.Load())
	if err != nil {
		return err
	}
	if !w.workarounds.On(workaround.BadRecord) || g.cfg.Policy == PolicyIgnore || mutant.Planted == mutant.AuditSkipped {
		return nil // turned off by the operator, or by the deliberate bug of a test build
	}
	go w.poll(ctx, disk)
	for {
		w.search(ctx, accounts)
		if !tick.Wait(ctx, watchInterval) {
			return nil
		}
	}
}

// poll looks for readers that are waiting at a gate. It does not poll while the server's disk is idle. After it finds
// a reader it polls quickly, and then backs off exponentially.
func (w *watch) poll(ctx context.Context, disk seam.DiskSemaphore) {
	pause := maxPollInterval
	for await.Sleep(ctx, pause) {
		pause = min(2*pause, maxPollInterval+time.Duration(w.gates.Len())*pollPerGate)
		disk.WhenInUse(ctx, func() {
			if w.gates.Poll() {
				pause = maxPollInterval / 32
			}
		})
	}
}

// search protects new blocks, and forgets removed ones.
func (w *watch) search(ctx context.Context, accounts []string) {
	w.round++
	w.pinnedBytes = 0
	for _, name := range accounts {
		account, err := w.server.Load().LookupAccount(name)
		if err != nil {
			return // the server is stopping
		}
		seam.EachBlock(account, func(b seam.Block, last bool) { w.visit(ctx, b, last) })
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.known, func(_ seam.Block, b *watchedBlock) bool { return b.lastSeenRound != w.round })
}

// visit registers a block in the current search. It protects the block if it needs a gate, or if its file is due for a
// check. The last argument says whether the block is the stream's last.
func (w *watch) visit(ctx context.Context, block seam.Block, last bool) {
	b := w.known[block]
	if b == nil {
		b = &watchedBlock{Block: block, path: block.Path(), statOffset: len(w.known)}
		w.mu.Lock()
		w.known[block] = b
		w.mu.Unlock()
	}
	b.lastSeenRound = w.round
	if last {
		b.WithLock(func(bool) { w.pin(b) }) // WithLock holds the server's lock on the block
	} else {
		b.pinnedCache = nil
	}
	// Each file is checked once in every statPeriod searches. With 1000 blocks, that is every fourth search.
	statPeriod := 1 + len(w.known)/maxStatsPerSearch
	statIsDue := (b.statOffset+w.round)%statPeriod == 0
	empty := last && b.size == 0 // nothing to load yet
	if statIsDue || (!empty && w.lacksGate(b)) {
		w.protect(ctx, b)
	}
}

// pin holds a reference to the server's cache of a block that was written to recently. Otherwise each garbage
// collection could free the cache, and reloading the block would cost another check.
func (w *watch) pin(b *watchedBlock) {
	if size := b.Size(); size != b.size {
		b.size, b.writtenAt = size, time.Now()
	}
	if time.Since(b.writtenAt) > pinDuration || w.pinnedBytes+b.size > maxPinned {
		b.pinnedCache = nil
		return
	}
	b.pinnedCache = b.Cache()
	w.pinnedBytes += b.size
}

// lacksGate reports whether b needs a gate and can get one. After a fast start (faststart.go), a lease keeps the
// server from opening a block until it is verified, so such a block needs no gate yet. lacksGate also returns false if
// there is no file descriptor to spare.
func (w *watch) lacksGate(b *watchedBlock) bool {
	if b.gated.Load() || w.held.Holds(b.path) {
		return false
	}
	// Gates and leases both keep files open, so they share one budget of file descriptors.
	return w.canWatch(w.held.Room(w.gates.Len()))
}

// canWatch reports whether err is nil, and logs the first error.
func (w *watch) canWatch(err error) bool {
	if err != nil {
		w.gateWarning.Do(func() { w.log.Warn("cannot watch a block: only the scrub finds its damage", "error", err) })
	}
	return err == nil
}

// protect shuts a gate on b if it lacks one. If the file is missing or empty although the server has written to it,
// protect checks the block at once instead.
func (w *watch) protect(ctx context.Context, b *watchedBlock) {
	b.WithLock(func(last bool) {
		if ctx.Err() != nil {
			if !last {
				b.Close() // the server's shutdown would sync every open file
			}
			return
		}
		info, err := os.Stat(b.path)
		missingOrEmpty := errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() == 0
		switch {
		case missingOrEmpty: // no read would reach a gate
			if b.WrittenBytes() > 0 && !w.frozen.Load() { // frozen: the node is already stopping for damage
				w.check(b, last)
			}
		case err == nil && w.lacksGate(b):
			b.gated.Store(w.shutGate(ctx, b, last))
		}
	})
}

// shutGate makes the server open b's file, and shuts a gate on it. It reports whether it succeeded.
func (w *watch) shutGate(ctx context.Context, b *watchedBlock, last bool) bool {
	file, err := b.Open(last)
	if !w.canWatch(err) || file == nil {
		return false
	}
	return w.canWatch(w.gates.BlockReads(ctx, file, gate.Callbacks{
		MayHaveReader: b.Locked,
		Check:         func() bool { return w.check(b, last) },
		OnOpen: func() { // a gate serves one load, so shut another
			b.WithLock(func(bool) { b.gated.Store(false) })
			w.protect(ctx, b)
		},
	}))
}

// check verifies b and reports whether the server may read it. If b is damaged, it stops the node. The block must be
// locked, by the caller or by the reader that waits at the gate.
func (w *watch) check(b *watchedBlock, last bool) bool {
	const timestampSlack = time.Second // allows for the granularity of file timestamps
	now, verifiedAt := time.Now(), time.Unix(0, b.verifiedAt.Load())
	recentlyVerified := now.Sub(verifiedAt).Abs() < checkValidFor // the wall clock may have jumped back
	if recentlyVerified && unchangedSince(b.path, verifiedAt.Add(-timestampSlack)) {
		return true
	}
	block := store.Block{Path: b.path, Last: last, Written: b.WrittenBytes()}
	if s, ok := w.locate(&block); ok {
		if found := verifyWithRetries(s, block); found != nil {
			w.workarounds.Count(workaround.BadRecord)
			w.stopForDamage(s, block, *found)
			return false
		}
	}
	b.verifiedAt.Store(now.UnixNano())
	return true
}

// freeze freezes the stream that owns the block at path, and returns the watch. It returns nil if the watch does not
// know the block, or if there is no watch because the node is starting or stopping.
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
