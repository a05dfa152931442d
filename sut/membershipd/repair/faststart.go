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

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/store"
)

const cleanStopFile = mark.CleanStopFile

// ErrDamaged stops a running node whose store is damaged. The next start repairs it. That must be in a
// new process, and this one must end at once: one of its threads may be waiting for the damaged block.
var ErrDamaged = errors.New("the store is damaged, and the next start repairs it")

// cleanStop is where the scrub goes on. After a crash it need not: that start verifies everything.
type cleanStop struct {
	LastPass time.Time `json:"last_pass"`
	Scrubbed position  `json:"scrubbed"`
}

// NoteCleanStop lets the next start be fast, unless damage is known. The server must have stopped. It syncs the
// streams first: the server does not, and a power failure could undo their last expiries, but not the note.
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
	b, err := json.Marshal(cleanStop{status.Scrub.LastPass, *g.scrubbed.Load()})
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(g.cfg.DataDir, cleanStopFile), b)
}

// Stuck reports whether the server is waiting for a damaged block. It does so until the process ends.
func (g *Guard) Stuck() bool { return g.halted.Load() || g.frozen.Load() }

// Close releases the held blocks, unless the server is waiting for a damaged one.
func (g *Guard) Close() {
	if !g.Stuck() {
		g.held.ReleaseAll()
	}
}

// takeCleanStop returns when the node stopped cleanly, or zero. It removes the note.
func (g *Guard) takeCleanStop() (time.Time, error) {
	path := filepath.Join(g.cfg.DataDir, cleanStopFile)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	var at time.Time
	var note cleanStop
	if b, errRead := os.ReadFile(path); errors.Join(err, errRead, json.Unmarshal(b, &note)) == nil {
		at = info.ModTime()
		g.scrubbed.Store(&note.Scrubbed)
		g.updateStatus(func(s *health.Store) { s.Scrub.LastPass = note.LastPass })
	}
	return at, errors.Join(os.Remove(path), durable.SyncDir(g.cfg.DataDir))
}

// postpone returns which blocks of a stream the audit may skip: those that have not changed since the
// clean stop, and that it can hold.
func (g *Guard) postpone(d *damage, stopped time.Time) func(store.Block) bool {
	if stopped.IsZero() || d.log {
		return nil
	}
	return func(b store.Block) bool {
		if !unchangedSince(b.Path, stopped) {
			return false
		}
		err := g.hold(d.Stream, b)
		if err != nil {
			g.noLease.Do(func() { g.log.Warn("cannot take a lease on a block: starts may be slow", "error", err) })
		}
		return err == nil
	}
}

// hold keeps everybody from opening a block until it verifies.
func (g *Guard) hold(s store.Stream, b store.Block) error {
	return g.held.Hold(b.Path, func() bool {
		found := verifyPatiently(s, b)
		if _, err := os.Stat(b.Path); found == nil || errors.Is(err, fs.ErrNotExist) || !g.held.Holds(b.Path) {
			return true // the server may have purged it, or changed it after the scrub had released it
		}
		g.stopFor(s, b, *found)
		return false
	})
}

// verifyPatiently tries until it can read the block: the server must wait, also while the node stops.
func verifyPatiently(s store.Stream, b store.Block) *store.Damage {
	found, err := s.Verify(b)
	for err != nil {
		<-time.After(askAgain)
		found, err = s.Verify(b)
	}
	return found
}

// locate sets the number of a block by its path, and returns its stream.
func (g *Guard) locate(b *store.Block) (store.Stream, bool) {
	dir := filepath.Dir(filepath.Dir(b.Path))
	s, ok := g.find(filepath.Base(filepath.Dir(filepath.Dir(dir)))+"/"+filepath.Base(dir), false)
	_, err := fmt.Sscanf(filepath.Base(b.Path), "%d.blk", &b.Number)
	return s, ok && err == nil
}

// MayRebuild reports whether the server may rebuild a block of a stream that it could not parse. It
// would cut a damaged one off, and leave no trace for an audit. In that case the node stops.
func (g *Guard) MayRebuild(path string) bool {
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
	found, _ := s.Verify(b) // the server has locked the block
	if found != nil {
		g.stopFor(s, b, *found)
	}
	return found == nil
}

// halt stops the node at once, without a lame duck.
func (g *Guard) halt(what string) {
	if !g.halted.Swap(true) {
		close(g.halts)
	}
	if g.cfg.Fail != nil {
		g.cfg.Fail(fmt.Errorf("%w: %s", ErrDamaged, what))
	}
}

// Await calls do, and waits for it. It returns false as soon as the server wants a damaged block: do may
// then hang, and the process must end before the lease does.
func (g *Guard) Await(do func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	select {
	case <-done:
		return true
	case <-g.halts:
		return false
	}
}

// report shows damage that was found after the start.
func (g *Guard) report(what string) {
	g.log.Error("the store is damaged", "what", what, "on_corruption", g.cfg.Policy)
	g.updateStatus(func(s *health.Store) {
		if !slices.Contains(s.Damaged, what) {
			s.Damaged = append(slices.Clone(s.Damaged), what)
		}
	})
}

func describe(s store.Stream, log bool, found store.Damage) string {
	return (&damage{Stream: s, log: log, found: store.Audited{Damaged: []store.Damage{found}}}).String()
}
