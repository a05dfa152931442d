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

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// This file has the Tracker, which hooks into each stream's store and prepares the stream's Raft log at startup.
// After a crash, nats-server replays the log with the current limits and the current time, which can remove other
// messages than the first time. The Tracker therefore lets the server skip the entries that the store has already
// applied. Package seam exposes the server's internals, and a seam.Machine is this node's replica of a stream.
//
// Skipping is safe only if the store's files are a complete record of all removals. A recorder ensures this with
// tombstones and with the mark, a small file that states the stream's first sequence (recorder.go).

// Values for the atStartup argument of [Tracker.track].
const (
	openedAtStartup = true
	alreadyRunning  = false
)

// sweepInterval is how often the Tracker looks for streams that appeared without a create request, for example
// during a catch-up.
const sweepInterval = time.Second

// Config configures a [Tracker].
type Config struct {
	Server      *server.Server // must not have started yet
	Logs        []store.Stream // the Raft logs found on disk
	Log         *slog.Logger
	Workarounds *workaround.Set
	Crashed     bool // the node's previous run did not stop cleanly
	// ConfigWithLimits returns a stream's configuration including the limits that are lifted while the server opens the
	// stream. It may be nil if no limits are lifted.
	ConfigWithLimits func(account string, opened server.StreamConfig) server.StreamConfig
	// MaintainStream is called for each stream when the stream is created, and then once a second. It may be nil.
	MaintainStream func(seam.Machine)
}

// A Tracker records the changes to all streams of one server, and prepares their Raft logs for replay at
// startup.
type Tracker struct {
	Config

	logs map[string][]store.Stream // Config.Logs by "account/stream"

	mu       sync.Mutex
	replicas map[seam.Machine]*trackedReplica
}

// A trackedReplica holds the hooks that the Tracker has installed in one stream's store.
type trackedReplica struct {
	recorder *recorder // nil for a memory store
	expirer  expirer
	cleaner  cleaner
	absences *absence.Record // why messages are missing from the store
}

// New returns a Tracker. It starts no goroutines; see [Tracker.Run] and [Tracker.CleanStores].
func New(cfg Config) *Tracker {
	k := &Tracker{Config: cfg, logs: map[string][]store.Stream{}, replicas: map[seam.Machine]*trackedReplica{}}
	if k.ConfigWithLimits == nil {
		k.ConfigWithLimits = func(_ string, opened server.StreamConfig) server.StreamConfig { return opened }
	}
	if k.MaintainStream == nil {
		k.MaintainStream = func(seam.Machine) {}
	}
	for _, l := range cfg.Logs {
		k.logs[l.Owner()] = append(k.logs[l.Owner()], l)
	}
	return k
}

// PrepareReplay prepares a stream for the replay of its Raft log. It must be called during startup, after the
// server has opened the stream and before the stream's Raft group runs.
//
// If the applied entries cannot be skipped safely, PrepareReplay logs why and lets the server replay from the old
// snapshot.
func (k *Tracker) PrepareReplay(ctx context.Context, account, stream string) error {
	machine, ok := seam.FindStream(k.Server, account, stream)
	if !ok {
		return nil
	}
	replica, err := k.track(machine, openedAtStartup)
	if err != nil || replica.recorder == nil {
		return err
	}
	rec := replica.recorder
	log := k.Log.With("account", account, "stream", stream)
	logs := k.logs[account+"/"+stream]
	// The server may have found messages in its blocks that were removed before the crash. removeResurrected removes
	// them again, and can move or clear the mark, so read these two values first.
	gapless := rec.isGapless() // the store has every write before its last one
	markedFirstSeq := mark.Read(rec.appender.Dir()).FirstSeq
	// The removals below repeat earlier removals that a crash has undone, so the record of why messages are absent
	// must not count them as new.
	stopIgnoring := replica.absences.IgnoreRemovals()
	defer stopIgnoring()
	if err := rec.removeResurrected(); err != nil || len(logs) == 0 {
		return err
	}
	// A stream with several logs is being scaled. Leave the replay to the server.
	if len(logs) > 1 {
		return rec.clearMark()
	}
	// Skipping takes four steps:
	//
	//  1. readTail reads the log's entries after its snapshot.
	//  2. recordMissing notes the messages that the store has lost.
	//  3. snapshotLocalWrites adds the writes that bypassed the log to the snapshot.
	//  4. skipApplied moves the snapshot past the entries that the store has applied.
	//
	// An error in any step is not fatal. The server then replays from the old snapshot.
	logTail, skipErr := readTail(ctx, logs[0], machine.Config().FirstSeq)
	logTail.crashed = k.Crashed
	if skipErr == nil {
		skipErr = replica.recordMissing(logTail, k.ConfigWithLimits(account, machine.Config()), markedFirstSeq, log)
	}
	if skipErr == nil {
		skipErr = logTail.snapshotLocalWrites(rec)
	}
	skipped := 0 // the number of entries that the snapshot has moved past
	if skipErr == nil {
		skipped, skipErr = logTail.skipApplied(machine, k.ConfigWithLimits(account, machine.Config()), rec, gapless)
	}
	logFailure := func(err error) { log.Error("cannot complete the replay of a Raft log", "error", err) }
	// The store keeps its messages up to this sequence, and the replay stores the later ones.
	replayAfterSeq := rec.appender.Extent().LastSeq
	var markErr error
	if skipErr != nil {
		log.Info("the Raft log is replayed from its last snapshot", "why", skipErr)
		// If the store relies on its log for durability, the server is about to truncate it to the snapshot. The mark
		// must be cleared before that, because it also names a block, and block numbers are reused afterwards.
		if rec.appender.ReliesOnLog() {
			replayAfterSeq = min(replayAfterSeq, logTail.snapshot.LastSeq)
		}
		markErr = rec.clearMark()
	}
	if skipped > 0 {
		log.Info("the store has applied entries of the Raft log, which are skipped", "entries", skipped)
		// Record what the limits removed during this startup. A configuration update that this node has missed
		// may raise them.
		if err := rec.flush(); err != nil {
			logFailure(err)
		}
		exists := func() bool { current, _ := seam.FindStream(k.Server, account, stream); return current == machine }
		// The server will not see the skipped entries, so give it their message IDs for deduplication.
		go restoreMsgIDs(ctx, machine, logTail.steps[:skipped], exists)
	}
	// For the entries that will be replayed, prepare expiry and the purges with keep, which the server leaves out.
	replayed := logTail.steps[skipped:]
	expiryErr := replica.expirer.prepareReplay(machine, rec.appender, replayed, replayAfterSeq)
	logTail.repeatPurgesWithKeep(machine, k.Workarounds, replayed, replayAfterSeq, logFailure)
	return errors.Join(markErr, expiryErr)
}

// BeforeApply must be called just before a replica whose expiry timer is suspended begins to apply its Raft log. It
// makes messages expire by the log's timestamps in the meantime.
func (k *Tracker) BeforeApply(m seam.Machine) {
	k.UnmarkLostAsDeleted(m)
	// A memory store is empty after a restart, so nothing in it is overdue. The next sweep reports any error.
	replica, _ := k.track(m, alreadyRunning)
	if replica != nil && replica.recorder != nil {
		if err := replica.expirer.prepareApply(m, replica.recorder.appender); err != nil {
			k.Log.Warn("cannot expire messages by the times of the Raft log", "stream", m.Config().Name, "error", err)
		}
	}
}

// Run tracks the streams of the given accounts, including new streams, until ctx is done or tracking fails.
func (k *Tracker) Run(ctx context.Context, accounts ...string) error {
	err := seam.Intercept(k.Server, server.JSApiStreamCreate, func(c *seam.Call) {
		go k.trackWhenCreated(ctx, c.Account.Name, c.Stream())
		c.Proceed()
	})
	for err == nil && tick.Wait(ctx, sweepInterval) {
		err = k.sweep(accounts)
	}
	return err
}

// trackWhenCreated polls briefly for a stream that a client has asked to create, so that recording begins
// before the next sweep. The stream may never appear on this server.
func (k *Tracker) trackWhenCreated(ctx context.Context, account, stream string) {
	// The pause grows by a quarter each time. The pauses add up to about sweepInterval, after which a sweep takes
	// over.
	for pause := time.Millisecond; pause < sweepInterval/4 && await.Sleep(ctx, pause); pause += pause / 4 {
		if m, ok := seam.FindStream(k.Server, account, stream); ok {
			_, _ = k.track(m, alreadyRunning) // the next sweep reports any error
			k.MaintainStream(m)
			return
		}
	}
}

// sweep tracks new streams, does the periodic work for each stream, and forgets streams that no longer exist.
func (k *Tracker) sweep(accounts []string) error {
	k.mu.Lock()
	gone := maps.Clone(k.replicas)
	k.mu.Unlock()
	for _, name := range accounts {
		account, err := k.Server.LookupAccount(name)
		if err != nil {
			return nil //nolint:nilerr // the server is stopping
		}
		for _, m := range seam.StreamReplicas(account) {
			delete(gone, m)
			replica, err := k.track(m, alreadyRunning)
			if err != nil {
				return err
			}
			replica.recorder.flushIfIdle()
			k.UnmarkLostAsDeleted(m)
			k.MaintainStream(m)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for m := range gone {
		delete(k.replicas, m)
	}
	return nil
}

func (k *Tracker) find(m seam.Machine) *trackedReplica {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replicas[m]
}

// track installs the hooks in a stream's store, unless they are installed already. atStartup reports whether
// the starting server has just read the store from disk.
func (k *Tracker) track(m seam.Machine, atStartup bool) (_ *trackedReplica, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if replica := k.replicas[m]; replica != nil {
		return replica, nil
	}
	replica := &trackedReplica{expirer: expirer{workarounds: k.Workarounds}}
	dir := ""
	messages := m.Store()
	log := k.Log.With("stream", m.Config().Name)
	warn := func(err error) {
		if err != nil && !errors.Is(err, server.ErrStoreClosed) {
			log.Warn("cannot record a change of a stream", "error", err)
		}
	}
	if messages.Type() == server.FileStorage {
		if replica.recorder, err = newRecorder(messages, k.Workarounds, warn); err != nil {
			return nil, err
		}
		replica.recorder.sources = restorePositions(replica.recorder, m.Config().Replicas > 1, warn)
		dir = replica.recorder.appender.Dir()
	}
	replica.absences = absence.Track(m, dir, atStartup)
	seam.AfterUpdates(messages, func(msgDelta int64, seq uint64, _ string) {
		// onStoreUpdate accepts the nil recorder of a memory store.
		err := replica.recorder.onStoreUpdate(msgDelta, seq)
		if err == nil && msgDelta > 0 && replica.expirer.enabled() {
			err = replica.expirer.onStored(m, messages, seq)
		}
		warn(err)
	})
	k.replicas[m] = replica
	return replica, nil
}

// Checkpoint makes everything that a replica has applied durable in its store, so that a restart does not apply
// it again. If the replica is idle, Checkpoint also takes a Raft snapshot. A lagging replica then catches up by
// copying this replica's messages instead of applying its log entries.
func (k *Tracker) Checkpoint(m seam.Machine) error {
	replica, err := k.track(m, alreadyRunning)
	if err != nil {
		return err
	}
	// A snapshot must not list lost messages as deleted, or a follower would delete what may be the last copy.
	defer k.UnmarkLostAsDeleted(m) // in case the previous snapshot is not replaced
	rec := replica.recorder
	if err := rec.flush(); err != nil {
		return err
	}
	node := m.Node()
	if node == nil {
		return rec.syncStore(m.Store())
	}
	_, _, applied := node.Progress()
	const force = false
	snapshot, err := node.CreateSnapshotCheckpoint(force)
	if err != nil { // no new entry, or a snapshot or catch-up is in progress
		return rec.syncStore(m.Store())
	}
	state, err := seam.Undeleted(m.State(), replica.absences.Lost()) // lost messages must not appear as deleted
	// The state matches the snapshot's index only if no further entry was committed while the state was read.
	_, committed, _ := node.Progress()
	err = errors.Join(err, rec.syncStore(m.Store()))
	if err != nil || committed != applied || state == nil {
		snapshot.Abort()
		return err
	}
	if _, err := snapshot.InstallSnapshot(state); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return nil
}
