package repair

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/store"
)

// This file implements the fast start. The audit, which verifies the store before the server starts, takes time in
// proportion to the store's size. After a clean stop it therefore skips the blocks (message files) that have not
// changed since, and "holds" them instead: it takes a lease on each file (see package lease), which blocks any attempt
// to open it. A held block is verified and released when the server first opens it, or when the scrub (the background
// verification) reaches it.
//
// If the server opens a held block that is damaged, the lease is kept and the node stops. The kernel breaks a lease
// after a timeout, so the process must exit before then, or the server would read the block after all.
//
// A running node stops in two stages (stop.go). It is first frozen: it serves its other streams while it waits for its
// turn to restart. It is then halted, and stops for good.

const cleanStopFile = mark.CleanStopFile

// ErrDamaged stops a running node whose store is damaged. The next start repairs the store. If a server thread is
// blocked on the damaged block (see [Guard.Stuck]), this process must exit at once, and that start must happen in a
// new process.
var ErrDamaged = errors.New("the store is damaged, and the next start repairs it")

// cleanStop is the content of the file that marks a clean stop. It tells the scrub where to resume. No position is
// needed after a crash, because the next start verifies the whole store.
type cleanStop struct {
	LastPass time.Time `json:"last_pass"`
	Scrubbed position  `json:"scrubbed"` // the last block that the scrub has verified in its current pass
}

// NoteCleanStop writes the marker that allows a fast start, unless the store has known damage or the policy is
// [PolicyIgnore]. The server must have stopped.
//
// It first syncs the streams, which the server does not do. Otherwise a power failure could undo their most recent
// expiries while the marker survives.
func (g *Guard) NoteCleanStop() error {
	status := g.Status()
	if len(status.Damaged) > 0 || g.cfg.Policy == PolicyIgnore {
		return nil
	}
	_, streams, err := g.listStore()
	for _, s := range streams {
		err = errors.Join(err, s.SyncEnd())
	}
	if err != nil {
		return err
	}
	b, err := json.Marshal(cleanStop{LastPass: status.Scrub.LastPass, Scrubbed: *g.scrubPosition.Load()})
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(g.cfg.DataDir, cleanStopFile), b)
}

// Stuck reports whether the server may be blocked on a damaged block. If so, it stays blocked until the process exits.
func (g *Guard) Stuck() bool { return g.halted.Load() || g.frozen.Load() }

// Close releases the leases on held blocks, unless the server is blocked on a damaged block.
func (g *Guard) Close() {
	if !g.Stuck() {
		g.held.ReleaseAll()
	}
}

// takeCleanStop reads and removes the clean stop marker, and restores the scrub's position from it. It returns the
// time of the stop, or the zero time if the marker is missing or unreadable.
func (g *Guard) takeCleanStop() (time.Time, error) {
	path := filepath.Join(g.cfg.DataDir, cleanStopFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	var stoppedAt time.Time
	var marker cleanStop
	content, errRead := os.ReadFile(path)
	if errors.Join(err, errRead, json.Unmarshal(content, &marker)) == nil {
		stoppedAt = info.ModTime()
		g.scrubPosition.Store(&marker.Scrubbed)
		g.updateStatus(func(s *health.Store) { s.Scrub.LastPass = marker.LastPass })
	}
	// Remove the marker durably. If it survived a crash of this run, the next start would take that crash for a clean
	// stop.
	return stoppedAt, errors.Join(os.Remove(path), durable.SyncDir(g.cfg.DataDir))
}

// auditSkipFunc returns a function that reports whether the audit may skip a block of audited, which is a stream or a
// Raft log. The function accepts a block that is unchanged since the clean stop and can be held, and holds it.
// auditSkipFunc returns nil for a Raft log, and if there was no clean stop, in which case stoppedAt is zero.
func (g *Guard) auditSkipFunc(audited *storedReplica, stoppedAt time.Time) func(store.Block) bool {
	if stoppedAt.IsZero() || audited.isLog {
		return nil
	}
	return func(b store.Block) bool {
		if !unchangedSince(b.Path, stoppedAt) {
			return false
		}
		err := g.leaseBlock(audited.Stream, b)
		if err != nil {
			g.leaseWarning.Do(func() { g.log.Warn("cannot take a lease on a block: starts may be slow", "error", err) })
		}
		return err == nil
	}
}

// leaseBlock takes a lease on b, so that opening the file blocks until b has been verified. If b is damaged, the opener
// stays blocked and the node stops.
func (g *Guard) leaseBlock(s store.Stream, b store.Block) error {
	return g.held.Hold(b.Path, func() (mayOpen bool) {
		found := verifyWithRetries(s, b)
		_, err := os.Stat(b.Path)
		// Damage does not count if the file is gone or no longer held. The server may have purged the block, or
		// modified it after the scrub released it.
		if found == nil || errors.Is(err, fs.ErrNotExist) || !g.held.Holds(b.Path) {
			return true
		}
		g.stopForDamage(s, b, *found)
		return false
	})
}

// verifyWithRetries verifies b, and retries for as long as the process is out of file descriptors, which says nothing
// about the block. Verify reports any other failure to read the file as damage, so a bad disk is not retried.
//
// It takes no context, because the server must not get an unverified block even during a shutdown.
func verifyWithRetries(s store.Stream, b store.Block) *store.Damage {
	found, err := s.Verify(b)
	for err != nil {
		<-time.After(retryInterval)
		found, err = s.Verify(b)
	}
	return found
}

// locate parses b.Path, which ends in ACCOUNT/streams/STREAM/msgs/NUMBER.blk. It sets b.Number and returns the block's
// stream.
func (g *Guard) locate(b *store.Block) (store.Stream, bool) {
	streamDir := filepath.Dir(filepath.Dir(b.Path))
	accountDir := filepath.Dir(filepath.Dir(streamDir))
	s, ok := g.findStream(filepath.Base(accountDir) + "/" + filepath.Base(streamDir))
	_, err := fmt.Sscanf(filepath.Base(b.Path), "%d.blk", &b.Number)
	return s, ok && err == nil
}

// MayRebuild reports whether the server may rebuild the block at path, which it failed to parse. Rebuilding truncates
// a damaged block and leaves no trace for a later audit. So if the block is damaged, MayRebuild returns false and
// stops the node.
func (g *Guard) MayRebuild(path string) bool {
	// mutant.Planted names the deliberate bug of a test build. A release has none.
	if g.cfg.Policy == PolicyIgnore || mutant.Planted == mutant.AuditSkipped {
		return true
	}
	b := store.Block{Path: path}
	s, ok := g.locate(&b)
	if !ok {
		return true
	}
	numbers, _ := s.BlockNumbers()
	b.Last = !slices.ContainsFunc(numbers, func(n uint32) bool { return n > b.Number })
	found, _ := s.Verify(b) // the server holds the block's lock, so the file is not changing
	if found != nil {
		g.stopForDamage(s, b, *found)
	}
	return found == nil
}

// halt stops the node with ErrDamaged at once, without a lame duck period.
func (g *Guard) halt(what string) {
	if !g.halted.Swap(true) {
		close(g.haltSignal)
	}
	if g.cfg.Fail != nil {
		g.cfg.Fail(fmt.Errorf("%w: %s", ErrDamaged, what))
	}
}

// Await runs do in a goroutine, and returns true when it has finished. It returns false as soon as the node halts
// because the server tried to read a damaged block. In that case do may never return, and the process must exit before
// the block's lease times out.
func (g *Guard) Await(do func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
		return true
	case <-g.haltSignal:
		return false
	}
}

// reportDamage logs damage that was found after the start, and adds it to the node's status.
func (g *Guard) reportDamage(what string) {
	g.log.Error("the store is damaged", "what", what, "on_corruption", g.cfg.Policy)
	g.updateStatus(func(s *health.Store) {
		if !slices.Contains(s.Damaged, what) {
			s.Damaged = append(slices.Clone(s.Damaged), what)
		}
	})
}

// describeDamage formats one damaged place in a stream, or in a Raft log if log is true.
func describeDamage(s store.Stream, log bool, found store.Damage) string {
	return (&storedReplica{Stream: s, isLog: log, found: store.Audited{Damaged: []store.Damage{found}}}).String()
}
