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

// sweepInterval is how often the Keeper looks for streams that appeared without a create request, for example
// during a catch-up.
const sweepInterval = time.Second

// Config configures a [Keeper].
type Config struct {
	Server      *server.Server // must not have started yet
	Logs        []store.Stream // the Raft logs found on disk
	Log         *slog.Logger
	Workarounds *workaround.Set
	Crashed     bool // the node's previous run did not stop cleanly
	// Limits returns a stream's configuration including the limits that are lifted while the server opens the
	// stream. It may be nil if no limits are lifted.
	Limits func(account string, opened server.StreamConfig) server.StreamConfig
	// Tend is called for each stream when the stream is created, and then once a second. It may be nil.
	Tend func(seam.Machine)
}

// A Keeper records the changes to all streams of one server, and prepares their Raft logs for replay at
// startup.
type Keeper struct {
	Config

	logs map[string][]store.Stream // Config.Logs by "account/stream"

	mu       sync.Mutex
	replicas map[seam.Machine]*trackedReplica
}

// A trackedReplica holds the hooks that the Keeper has installed in one stream's store.
type trackedReplica struct {
	recorder *recorder // nil for a memory store
	expirer  expirer
	cleaner  cleaner
	absences *absence.Record // why messages are missing from the store
}

// New returns a Keeper. It starts no goroutines; see [Keeper.Run] and [Keeper.CleanStores].
func New(cfg Config) *Keeper {
	k := &Keeper{Config: cfg, logs: map[string][]store.Stream{}, replicas: map[seam.Machine]*trackedReplica{}}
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

// Recovered prepares a stream for the replay of its Raft log. It must be called during startup, after the
// server has opened the stream and before the stream's Raft group runs.
//
// If the applied entries cannot be skipped safely, Recovered logs why and lets the server replay from the old
// snapshot.
func (k *Keeper) Recovered(ctx context.Context, account, stream string) error {
	m, ok := seam.FindStream(k.Server, account, stream)
	if !ok {
		return nil
	}
	replica, err := k.track(m, true)
	if err != nil || replica.recorder == nil {
		return err
	}
	rec := replica.recorder
	expiry := &replica.expirer
	log := k.Log.With("account", account, "stream", stream)
	logs := k.logs[account+"/"+stream]
	// Read both before removeResurrected, which can move or clear the mark.
	gapless := rec.gapless()
	markedFirstSeq := mark.Read(rec.appender.Dir()).FirstSeq
	// The removals below repeat earlier removals that a crash has undone.
	defer replica.absences.IgnoreRemovals()()
	if err := rec.removeResurrected(); err != nil || len(logs) == 0 {
		return err
	}
	// A stream with several logs is being scaled. Leave the replay to the server.
	if len(logs) > 1 {
		return rec.clearMark()
	}
	t, err := readTail(ctx, logs[0], m.Config().FirstSeq)
	t.crashed = k.Crashed
	if err == nil {
		err = replica.recordMissing(t, k.Limits(account, m.Config()), markedFirstSeq, log)
	}
	if err == nil {
		err = t.coverLocalWrites(rec)
	}
	skipped := 0
	if err == nil {
		skipped, err = t.skipApplied(m, k.Limits(account, m.Config()), rec, gapless)
	}
	logFailure := func(err error) { log.Error("cannot complete the replay of a Raft log", "error", err) }
	// keptSeq is the last sequence that the server will not store again during the replay.
	keptSeq := rec.appender.Extent().LastSeq
	if err != nil {
		log.Info("the Raft log is replayed from its last snapshot", "why", err)
		// The server is about to truncate such a store to the snapshot.
		if rec.appender.ReliesOnLog() {
			keptSeq = min(keptSeq, t.snapshot.LastSeq)
		}
		err = rec.clearMark()
	}
	if skipped > 0 {
		log.Info("the store has applied entries of the Raft log, which are skipped", "entries", skipped)
		// Record what the limits removed during this startup. A configuration update that this node has missed
		// may raise them.
		if err := rec.flush(); err != nil {
			logFailure(err)
		}
		exists := func() bool { current, _ := seam.FindStream(k.Server, account, stream); return current == m }
		go restoreMsgIDs(ctx, m, t.steps[:skipped], exists)
	}
	replayed := t.steps[skipped:]
	err = errors.Join(err, expiry.prepareReplay(m, rec.appender, replayed, keptSeq))
	t.repeatPurgesWithKeep(m, k.Workarounds, replayed, keptSeq, logFailure)
	return err
}

// BeforeApply must be called just before a replica whose expiry timer is suspended begins to apply its Raft log. It
// makes messages expire by the log's timestamps in the meantime.
func (k *Keeper) BeforeApply(m seam.Machine) {
	k.ConfineLoss(m)
	// A memory store is empty after a restart, so nothing in it is overdue. The next sweep reports any error.
	replica, _ := k.track(m, false)
	if replica != nil && replica.recorder != nil {
		if err := replica.expirer.prepareApply(m, replica.recorder.appender); err != nil {
			k.Log.Warn("cannot expire messages by the times of the Raft log", "stream", m.Config().Name, "error", err)
		}
	}
}

// Run tracks the streams of the given accounts, including new streams, until ctx is done or tracking fails.
func (k *Keeper) Run(ctx context.Context, accounts ...string) error {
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
func (k *Keeper) trackWhenCreated(ctx context.Context, account, stream string) {
	for pause := time.Millisecond; pause < sweepInterval/4 && await.Sleep(ctx, pause); pause += pause / 4 {
		if m, ok := seam.FindStream(k.Server, account, stream); ok {
			_, _ = k.track(m, false) // the next sweep reports any error
			k.Tend(m)
			return
		}
	}
}

// sweep tracks new streams, does the periodic work for each stream, and forgets streams that no longer exist.
func (k *Keeper) sweep(accounts []string) error {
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
			replica, err := k.track(m, false)
			if err != nil {
				return err
			}
			replica.recorder.flushIfIdle()
			k.ConfineLoss(m)
			k.Tend(m)
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for m := range gone {
		delete(k.replicas, m)
	}
	return nil
}

func (k *Keeper) find(m seam.Machine) *trackedReplica {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replicas[m]
}

// track installs the hooks in a stream's store, unless they are installed already. atStartup reports whether
// the starting server has just read the store from disk.
func (k *Keeper) track(m seam.Machine, atStartup bool) (_ *trackedReplica, err error) {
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
func (k *Keeper) Checkpoint(m seam.Machine) error {
	replica, err := k.track(m, false)
	if err != nil {
		return err
	}
	defer k.ConfineLoss(m) // in case the previous snapshot is not replaced
	rec := replica.recorder
	if err := rec.flush(); err != nil {
		return err
	}
	node := m.Node()
	if node == nil {
		return rec.syncStore(m.Store())
	}
	_, _, applied := node.Progress()
	snapshot, err := node.CreateSnapshotCheckpoint(false)
	if err != nil { // no new entry, or a snapshot or catch-up is in progress
		return rec.syncStore(m.Store())
	}
	state, err := seam.Undeleted(m.State(), replica.absences.Lost()) // see ConfineLoss
	// The state matches the snapshot's index only if no further entry was committed while the state was read.
	_, committed, _ := node.Progress()
	if err := errors.Join(err, rec.syncStore(m.Store())); err != nil || committed != applied || state == nil {
		snapshot.Abort()
		return err
	}
	if _, err := snapshot.InstallSnapshot(state); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	return nil
}
