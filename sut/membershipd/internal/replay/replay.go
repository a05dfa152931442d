// Package replay keeps a restart from changing the messages of a stream.
//
// After a crash nats-server applies a stream's Raft log again, with the settings and the clock of now.
// This package makes the store's files a complete record of what was applied, and moves the Raft
// snapshot to their end before the group starts. ../../repair/README.md has the reasoning.
package replay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// sweepEvery is how soon a stream is found that came without a request, as in a catch-up.
const sweepEvery = time.Second

// Config is what a Keeper needs.
type Config struct {
	Server      *server.Server // not started
	Logs        []store.Stream // of its Raft groups
	Log         *slog.Logger
	Workarounds *workaround.Set
	Crashed     bool // the node, before this start
	// Limits adds those limits to the settings of a stream that are lifted while the server opens it. nil for none.
	Limits func(account string, opened server.StreamConfig) server.StreamConfig
	// Tend gets each stream when it is new, and once a second. It may be nil.
	Tend func(seam.Machine)
}

// Keeper looks after all streams of a server.
type Keeper struct {
	Config

	logs map[string][]store.Stream // at the start, by stream

	mu       sync.Mutex
	followed map[seam.Machine]*followed
}

// followed is what hooks into the store of one stream.
type followed struct {
	files    *recorder // nil for a stream in memory
	late     expirer
	cleaner  cleaner
	absences *absence.Record
}

// New starts nothing.
func New(cfg Config) *Keeper {
	k := &Keeper{Config: cfg, logs: map[string][]store.Stream{}, followed: map[seam.Machine]*followed{}}
	if k.Limits == nil {
		k.Limits = func(_ string, opened server.StreamConfig) server.StreamConfig { return opened }
	}
	if k.Tend == nil {
		k.Tend = func(seam.Machine) {}
	}
	for _, l := range cfg.Logs {
		k.logs[l.Owner()] = append(k.logs[l.Owner()], l)
	}
	return k
}

// Recovered must be called when the starting server has opened a stream, and before its Raft group runs.
func (k *Keeper) Recovered(ctx context.Context, account, stream string) error {
	m, ok := seam.MachineOf(k.Server, account, stream)
	if !ok {
		return nil
	}
	f, err := k.follow(m, true)
	if err != nil || f.files == nil {
		return err
	}
	files, late := f.files, &f.late
	log, logs := k.Log.With("account", account, "stream", stream), k.logs[account+"/"+stream]
	gapless, marked := files.gapless(), mark.Read(files.end.Dir()).First
	defer f.absences.Repeat()()
	if err := files.dropReturned(); err != nil || len(logs) == 0 {
		return err
	}
	if len(logs) > 1 { // it is being scaled
		return files.forget()
	}
	t, err := readTail(ctx, logs[0], m.Config().FirstSeq)
	t.crashed = k.Crashed
	if err == nil {
		err = f.noteMissing(t, k.Limits(account, m.Config()), marked, log)
	}
	if err == nil {
		err = t.coverLocalWrites(files)
	}
	skipped := 0
	if err == nil {
		skipped, err = t.skipApplied(m, k.Limits(account, m.Config()), files, gapless)
	}
	failed := func(err error) { log.Error("cannot complete the replay of a Raft log", "error", err) }
	reached := files.end.Extent().LastSeq
	if err != nil {
		log.Info("the Raft log is replayed from its last snapshot", "why", err)
		if files.end.ReliesOnLog() {
			reached = min(reached, t.snapshot.LastSeq)
		}
		err = files.forget()
	}
	if skipped > 0 {
		log.Info("the store has applied entries of the Raft log, which are skipped", "entries", skipped)
		if err := files.flush(); err != nil { // what the limits removed at this start: a missed edit may raise them
			failed(err)
		}
		exists := func() bool { now, _ := seam.MachineOf(k.Server, account, stream); return now == m }
		go rememberIDs(ctx, m, t.steps[:skipped], exists)
	}
	replayed := t.steps[skipped:]
	err = errors.Join(err, late.resume(m, files.end, replayed, reached))
	t.purgeInReplay(m, k.Workarounds, replayed, reached, failed)
	return err
}

// Applies must be called before a replica whose expiry is held begins to apply its log.
func (k *Keeper) Applies(m seam.Machine) {
	k.ConfineLoss(m)
	f, _ := k.follow(m, false) // a replica in memory is new after a start; the sweep reports an error
	if f != nil && f.files != nil {
		if err := f.late.begin(m, f.files.end); err != nil {
			k.Log.Warn("cannot expire messages by the times of the Raft log", "stream", m.Config().Name, "error", err)
		}
	}
}

// Run follows new streams in the accounts, until ctx ends.
func (k *Keeper) Run(ctx context.Context, accounts ...string) error {
	err := seam.Intercept(k.Server, server.JSApiStreamCreate, func(c *seam.Call) {
		go k.expect(ctx, c.Account.Name, c.Stream())
		c.Proceed()
	})
	for err == nil && tick.Wait(ctx, sweepEvery) {
		err = k.sweep(accounts)
	}
	return err
}

// expect follows a stream as soon as this server has created it, if it does.
func (k *Keeper) expect(ctx context.Context, account, stream string) {
	for pause := time.Millisecond; pause < sweepEvery/4 && await.Sleep(ctx, pause); pause += pause / 4 {
		if m, ok := seam.MachineOf(k.Server, account, stream); ok {
			_, _ = k.follow(m, false) // the sweep reports it
			k.Tend(m)
			return
		}
	}
}

func (k *Keeper) sweep(accounts []string) error {
	k.mu.Lock()
	gone := maps.Clone(k.followed)
	k.mu.Unlock()
	for _, name := range accounts {
		account, err := k.Server.LookupAccount(name)
		if err != nil {
			return nil //nolint:nilerr // the server is stopping
		}
		for _, m := range seam.Machines(account) {
			delete(gone, m)
			f, err := k.follow(m, false)
			if err != nil {
				return err
			}
			f.files.flushIfIdle()
			k.ConfineLoss(m)
			k.Tend(m)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for m := range gone {
		delete(k.followed, m)
	}
	return nil
}

func (k *Keeper) find(m seam.Machine) *followed {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.followed[m]
}

// follow hooks into the store of a stream, once. opened means that the starting server has just read it.
func (k *Keeper) follow(m seam.Machine, opened bool) (_ *followed, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if f := k.followed[m]; f != nil {
		return f, nil
	}
	f, dir := &followed{late: expirer{set: k.Workarounds}}, ""
	messages, log := m.Store(), k.Log.With("stream", m.Config().Name)
	warn := func(err error) {
		if err != nil && !errors.Is(err, server.ErrStoreClosed) {
			log.Warn("cannot record a change of a stream", "error", err)
		}
	}
	if messages.Type() == server.FileStorage {
		if f.files, err = newRecorder(messages, k.Workarounds, warn); err != nil {
			return nil, err
		}
		f.files.sources = recallPositions(f.files, m.Config().Replicas > 1, warn)
		dir = f.files.end.Dir()
	}
	f.absences = absence.Follow(m, dir, opened)
	seam.AfterUpdates(messages, func(msgs int64, seq uint64, _ string) {
		err := f.files.changed(msgs, seq)
		if err == nil && msgs > 0 && f.late.on() {
			err = f.late.stored(m, messages, seq)
		}
		warn(err)
	})
	k.followed[m] = f
	return f, nil
}

// Checkpoint makes all that a replica has applied durable in its store, so that no restart applies it again.
// It also takes a Raft snapshot if the replica is at rest: one that is behind then copies messages from this
// one, and not entries.
func (k *Keeper) Checkpoint(m seam.Machine) error {
	f, err := k.follow(m, false)
	if err != nil {
		return err
	}
	defer k.ConfineLoss(m) // the earlier snapshot may stay
	files := f.files
	if err := files.flush(); err != nil {
		return err
	}
	node := m.Node()
	if node == nil {
		return files.sync(m.Store())
	}
	_, _, applied := node.Progress()
	snapshot, err := node.CreateSnapshotCheckpoint(false)
	if err != nil { // there is no new entry, or a snapshot or catch-up runs
		return files.sync(m.Store())
	}
	state, err := seam.Undeleted(m.State(), f.absences.Lost()) // see ConfineLoss
	_, committed, _ := node.Progress()
	if err := errors.Join(err, files.sync(m.Store())); err != nil || committed != applied || state == nil {
		snapshot.Abort()
		return err
	}
	if _, err := snapshot.InstallSnapshot(state); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return nil
}
