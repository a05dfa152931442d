package replay

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// This file moves a stream's Raft snapshot forward at startup, so that the server does not replay entries that
// the store has already applied.
//
// For example, the snapshot ends at message 100, the log continues to message 150, and the store survived the
// crash up to message 140. skipApplied finds the entry that published message 140, repeats the removals up to
// that entry in case the crash undid them, syncs the store, and installs a snapshot at that entry. The server
// then replays only messages 141 to 150. A crash in between is safe, because the removals can be repeated and
// the snapshot is installed last.
//
// The tail is the part of the Raft log after the snapshot, and each of its steps is one entry with the sequences and
// removals that result from it (tail.go). A removal is a purge, a message deletion or a snapshot's list of deleted
// messages. A recorder gives access to the replica's file store.
//
// The file has three more parts of the same startup. snapshotLocalWrites runs before skipApplied. restoreMsgIDs gives
// the server the message IDs of the skipped entries, and repeatPurgesWithKeep completes the replay of the rest.

const raftStartPollInterval = 10 * time.Millisecond

// withSources makes EncodedStreamState include the positions of the stream's sources.
const withSources = true

var (
	errDisabled          = fmt.Errorf("the workaround %s is off", workaround.SkipAppliedEntries)
	errMayHaveGaps       = errors.New("the last blocks are not known to be complete")
	errNotKnownCommitted = errors.New("the store's last messages are in no entry that is known to be committed")
)

// snapshotLocalWrites adds messages that bypassed the Raft log to its snapshot. A stream writes such messages
// while it is scaled from or to one replica. Without this, the restarted server would either truncate the store
// to the snapshot, or log the next messages after a gap that new replicas cannot cross.
func (t *raftLogTail) snapshotLocalWrites(rec *recorder) error {
	logHasNewMessages := t.lastSeq > t.snapshot.LastSeq
	// singlePeer means that the group had one peer when the snapshot was taken.
	if !t.singlePeer || logHasNewMessages {
		return nil
	}
	storeIsAhead := rec.appender.Extent().LastSeq > t.lastSeq
	if !storeIsAhead || !rec.workarounds.On(workaround.KeepUnloggedMessages) {
		return nil
	}
	rec.workarounds.Count(workaround.KeepUnloggedMessages)
	encoded, err := rec.store.EncodedStreamState(t.snapshot.Failed, withSources)
	if err := errors.Join(err, rec.syncStore(rec.store), store.Stream{Dir: rec.appender.Dir()}.SyncEnd()); err != nil {
		return err
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return err
	}
	if err := t.log.InstallSnapshot(t.snapshotEntry, encoded); err != nil {
		return err
	}
	t.snapshot = *state
	t.lastSeq = state.LastSeq
	return nil
}

// skipApplied moves the snapshot past the entries that the replica's store has applied, and returns their number.
// After an error the log is unchanged. configWithLimits is the stream's configuration with all limits in place. gapless
// reports that a crash can only have cut off the end of the store; otherwise its last sequence proves nothing about
// earlier messages.
func (t *raftLogTail) skipApplied(replica seam.Machine, configWithLimits server.StreamConfig, rec *recorder,
	gapless bool) (int, error) {
	storeLastSeq := rec.appender.Extent().LastSeq
	if len(t.steps) == 0 || storeLastSeq <= t.snapshot.LastSeq {
		return 0, nil
	}
	if !rec.workarounds.On(workaround.SkipAppliedEntries) {
		return 0, errDisabled
	}
	if !gapless {
		return 0, errMayHaveGaps
	}
	if err := t.verifyLengths(replica.Store()); err != nil {
		return 0, err
	}
	mayBeRemoved := t.mayHaveRemoved(configWithLimits) || t.predatesConfigUpdate(rec.appender.Dir())
	applied, err := t.appliedSteps(replica.Store(), storeLastSeq, mayBeRemoved)
	if err != nil {
		return 0, err
	}
	// Sync the store's last block. The new snapshot will replace the log entries that could restore its messages.
	if err := (store.Stream{Dir: rec.appender.Dir()}).SyncEnd(); err != nil {
		return 0, err
	}
	if err := t.repeatRollups(replica.Store(), replica.Config(), rec.appender.Dir()); err != nil {
		return 0, err
	}
	// Repeat all removals, including the snapshot's. A crash may have interrupted them, or a power failure
	// undone them. repeatRemovals first repeats the roll-up of the message storeLastSeq, if it is a roll-up.
	removals := []removal{{snapshot: &t.snapshot}}
	for _, s := range applied {
		removals = append(removals, s.removals...)
	}
	if err := repeatRemovals(replica.Store(), replica.Config(), storeLastSeq, removals); err != nil {
		return 0, err
	}
	lastApplied := applied[len(applied)-1]
	state, err := replica.Store().EncodedStreamState(lastApplied.failedPublishes, withSources)
	if err := errors.Join(err, rec.syncStore(replica.Store())); err != nil {
		return 0, err
	}
	if err := t.log.InstallSnapshot(lastApplied.entry, state); err != nil {
		return 0, err
	}
	rec.workarounds.Count(workaround.SkipAppliedEntries)
	return len(applied), nil
}

// repeatRollups removes what the stored roll-ups of the tail replace. If a crash has brought such messages back and
// the replica kept them, a resync could copy them to the other replicas.
//
// A mirror, or a stream with sources, also stores roll-ups while its configuration ignores them. After a configuration
// update it is unknown which of them took effect, so none is repeated.
func (t *raftLogTail) repeatRollups(messages server.StreamStore, cfg server.StreamConfig, dir string) error {
	if (cfg.Mirror != nil || len(cfg.Sources) > 0) && t.predatesConfigUpdate(dir) {
		return nil
	}
	for _, seq := range t.rollups {
		if err := repeatRemovals(messages, cfg, seq, nil); err != nil { // only the roll-up at seq
			return err
		}
	}
	return nil
}

// appliedSteps returns the leading steps that the store has applied and that are known to be committed, or an
// error if there are none. The store may also have part of the next step, which is harmless because the server
// skips messages that it already has. mayBeRemoved reports whether a message of the tail may legitimately be
// missing from the store.
func (t *raftLogTail) appliedSteps(messages server.StreamStore, storeLastSeq uint64,
	mayBeRemoved bool) (applied []logStep, err error) {
	if t.lastSeq < storeLastSeq {
		return nil, errNotKnownCommitted
	}
	prevSeq := t.snapshot.LastSeq
	for i, s := range t.steps {
		if s.lastSeq > storeLastSeq {
			break
		}
		var msg *seam.Message
		if s.timestamp != 0 { // the entry has published the message s.lastSeq
			if msg, err = loadMsg(messages, s.lastSeq); err != nil {
				return nil, err
			}
			missing := msg == nil && !mayBeRemoved
			otherMessage := msg != nil && msg.Time != s.timestamp
			if missing || otherMessage {
				return nil, fmt.Errorf("the store lacks message %d of entry %d", s.lastSeq, s.entry.Index)
			}
		}
		// Removals after the store's last message are left to the server, which also notifies the consumers.
		afterLastMessage := prevSeq >= storeLastSeq
		// A stored message proves that its entry was committed, because only committed entries are applied.
		knownCommitted := msg != nil || s.entry.Index <= t.commitIndex
		// A snapshot must not split an atomic batch: inBatch means that the batch is incomplete after this entry.
		if !afterLastMessage && !s.inBatch && knownCommitted {
			applied = t.steps[:i+1]
		}
		prevSeq = s.lastSeq
	}
	if len(applied) == 0 {
		return nil, errNotKnownCommitted
	}
	return applied, nil
}

// mayHaveRemoved reports whether a limit, the retention policy or a log entry can have removed a message of the
// tail.
func (t *raftLogTail) mayHaveRemoved(cfg server.StreamConfig) bool {
	return hasEvictionLimit(cfg) || cfg.MaxAge > 0 || cfg.AllowMsgTTL || cfg.AllowRollup ||
		cfg.Retention != server.LimitsPolicy ||
		slices.ContainsFunc(t.steps, func(s logStep) bool { return len(s.removals) > 0 })
}

// predatesConfigUpdate reports whether a message of the tail may have been published under an earlier
// configuration, judging by the modification time of the stream's metadata file. This can happen because a
// replica that is busy during a configuration update syncs its store but takes no snapshot.
func (t *raftLogTail) predatesConfigUpdate(dir string) bool {
	meta, err := os.Stat(filepath.Join(dir, server.JetStreamMetaFile))
	return err == nil &&
		slices.ContainsFunc(t.steps, func(s logStep) bool {
			return s.timestamp != 0 && s.timestamp <= meta.ModTime().UnixNano()
		})
}

// repeatPurgesWithKeep arranges for purges with keep, which leave the newest N messages, to be applied during the
// replay, because the server leaves them out. Each removal runs as soon as the store has the message that preceded it
// in the log (removal.upTo). The store already has the messages up to replayAfterSeq.
func (t *raftLogTail) repeatPurgesWithKeep(m seam.Machine, workarounds *workaround.Set, replayed []logStep,
	replayAfterSeq uint64, onError func(error)) {
	var pending []removal
	for _, s := range replayed {
		if s.entry.Index <= t.commitIndex { // the server applies later entries normally, not as a replay
			pending = append(pending, s.removals...)
		}
	}
	if !slices.ContainsFunc(pending, removal.isPurgeWithKeep) || !workarounds.On(workaround.SkipAppliedEntries) {
		return
	}
	workarounds.Count(workaround.SkipAppliedEntries)
	// What a purge keeps depends on the removals before it.
	pending = slices.Insert(pending, 0, removal{upTo: t.snapshot.LastSeq, snapshot: new(t.snapshot)})
	messages := m.Store()
	// runDue repeats the pending removals that come before the message after seq.
	runDue := func(seq uint64) {
		if len(pending) == 0 || pending[0].upTo > seq {
			return
		}
		n := sort.Search(len(pending), func(i int) bool { return pending[i].upTo > seq })
		if err := repeatRemovals(messages, m.Config(), seq, pending[:n]); err != nil {
			onError(err)
		}
		pending = pending[n:]
	}
	runDue(replayAfterSeq)
	seam.AfterUpdates(messages, func(msgDelta int64, seq uint64, _ string) {
		if msgDelta > 0 {
			runDue(seq)
		}
	})
}

// restoreMsgIDs adds the IDs of the skipped messages to the stream's duplicate window. The server rebuilds that
// window when the Raft group starts, but only from messages that the store still has, so restoreMsgIDs waits
// for the group to start and then adds the IDs.
func restoreMsgIDs(ctx context.Context, m seam.Machine, skipped []logStep, exists func() bool) {
	var ids []seam.MsgID
	for _, s := range skipped {
		ids = append(ids, s.ids...)
	}
	startedOrGone := func() bool { return !exists() || appliedIndex(m) > 0 }
	if len(ids) == 0 || !await.Until(ctx, raftStartPollInterval, startedOrGone) {
		return
	}
	m.AddMsgIDs(ids)
}

func appliedIndex(m seam.Machine) (index uint64) {
	if node := m.Node(); node != nil {
		_, _, index = node.Progress()
	}
	return index
}
