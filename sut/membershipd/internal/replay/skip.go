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

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const startPoll = 10 * time.Millisecond

var (
	errDisabled = fmt.Errorf("the workaround %s is off", workaround.ReplayApplied)
	errUnmarked = errors.New("the last blocks are not known to be complete")
	errUnproven = errors.New("the store's last messages are in no entry that is known to be committed")
)

// coverLocalWrites puts the messages that have bypassed the log into its snapshot. A stream that is scaled from
// or to one replica writes such messages. After a restart the server would log the next ones behind a gap, which
// new replicas cannot cross, or cut the store back to the snapshot.
func (t *tail) coverLocalWrites(files *recorder) error {
	if !t.alone || t.last > t.snapshot.LastSeq || files.end.Extent().LastSeq <= t.last ||
		!files.set.On(workaround.SentSnapshot) {
		return nil
	}
	files.set.Count(workaround.SentSnapshot)
	encoded, err := files.store.EncodedStreamState(t.snapshot.Failed, true)
	if err := errors.Join(err, files.sync(files.store), store.Stream{Dir: files.end.Dir()}.SyncEnd()); err != nil {
		return err
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return err
	}
	if err := t.log.InstallSnapshot(t.base, encoded); err != nil {
		return err
	}
	t.snapshot, t.last = *state, state.LastSeq
	return nil
}

// skipApplied moves the snapshot behind the entries that the store has applied, and returns their number.
// After an error the log is as it was.
func (t *tail) skipApplied(m seam.Machine, limits server.StreamConfig, files *recorder, gapless bool) (int, error) {
	last := files.end.Extent().LastSeq
	if len(t.steps) == 0 || last <= t.snapshot.LastSeq {
		return 0, nil
	}
	if !files.set.On(workaround.ReplayApplied) {
		return 0, errDisabled
	}
	if !gapless {
		return 0, errUnmarked
	}
	applied, err := t.applied(m.Store(), last, t.removes(limits) || t.editedSince(files.end.Dir()))
	if err != nil {
		return 0, err
	}
	if err := (store.Stream{Dir: files.end.Dir()}).SyncEnd(); err != nil {
		return 0, err
	}
	if err := t.repeatRollups(m.Store(), m.Config(), files.end.Dir()); err != nil {
		return 0, err
	}
	removals := []removal{{snapshot: &t.snapshot}} // a crash may have interrupted them, or a power failure undone
	for _, s := range applied {
		removals = append(removals, s.removals...)
	}
	if err := repeatAll(m.Store(), m.Config(), last, removals); err != nil {
		return 0, err
	}
	end := applied[len(applied)-1]
	state, err := m.Store().EncodedStreamState(end.failed, true)
	if err := errors.Join(err, files.sync(m.Store())); err != nil {
		return 0, err
	}
	if err := t.log.InstallSnapshot(end.entry, state); err != nil {
		return 0, err
	}
	files.set.Count(workaround.ReplayApplied)
	return len(applied), nil
}

// repeatRollups removes what the stored roll-ups of the tail replace. If a crash has brought such messages back and
// the replica kept them, a resync could copy them to the other replicas.
//
// A mirror, or a stream with sources, also stores roll-ups while its configuration ignores them. After a configuration
// update it is unknown which of them took effect, so none is repeated.
func (t *tail) repeatRollups(messages server.StreamStore, cfg server.StreamConfig, dir string) error {
	if (cfg.Mirror != nil || len(cfg.Sources) > 0) && t.editedSince(dir) {
		return nil
	}
	for _, seq := range t.rollups {
		if err := repeatAll(messages, cfg, seq, nil); err != nil {
			return err
		}
	}
	return nil
}

// applied returns the steps up to the last one whose messages the store has got; at least one. The store may
// have a part of the next step: the server skips messages that it has.
func (t *tail) applied(messages server.StreamStore, last uint64, mayLack bool) (applied []step, err error) {
	if t.last < last {
		return nil, errUnproven
	}
	before := t.snapshot.LastSeq
	for i, s := range t.steps {
		if s.last > last {
			break
		}
		var msg *seam.Message
		if s.time != 0 {
			if msg, err = load(messages, s.last); err != nil {
				return nil, err
			}
			if msg == nil && !mayLack || msg != nil && msg.Time != s.time {
				return nil, fmt.Errorf("the store lacks message %d of entry %d", s.last, s.entry.Index)
			}
		}
		// Removals after the last message are left to the server, which also tells the consumers.
		if before < last && !s.inBatch && (msg != nil || s.entry.Index <= t.committed) {
			applied = t.steps[:i+1]
		}
		before = s.last
	}
	if len(applied) == 0 {
		return nil, errUnproven
	}
	return applied, nil
}

// removes reports whether anything can have removed a message of the tail.
func (t *tail) removes(cfg server.StreamConfig) bool {
	return evicts(cfg) || cfg.MaxAge > 0 || cfg.AllowMsgTTL || cfg.AllowRollup || cfg.Retention != server.LimitsPolicy ||
		slices.ContainsFunc(t.steps, func(s step) bool { return len(s.removals) > 0 })
}

// editedSince reports whether a message of the tail may have come under other settings. A replica that is busy
// during an edit syncs its store, but takes no snapshot.
func (t *tail) editedSince(dir string) bool {
	meta, err := os.Stat(filepath.Join(dir, server.JetStreamMetaFile))
	return err == nil &&
		slices.ContainsFunc(t.steps, func(s step) bool { return s.time != 0 && s.time <= meta.ModTime().UnixNano() })
}

// purgeInReplay makes the purges with keep, which the server leaves out of a replay. Each is due when the
// store has the message before it; the store has those up to reached.
func (t *tail) purgeInReplay(m seam.Machine, set *workaround.Set, replayed []step, reached uint64,
	failed func(error)) {
	var due []removal
	for _, s := range replayed {
		if s.entry.Index <= t.committed { // the server applies the others as new ones
			due = append(due, s.removals...)
		}
	}
	if !slices.ContainsFunc(due, removal.keeps) || !set.On(workaround.ReplayApplied) {
		return
	}
	set.Count(workaround.ReplayApplied)
	// What a purge keeps depends on the removals before it.
	due = slices.Insert(due, 0, removal{upTo: t.snapshot.LastSeq, snapshot: new(t.snapshot)})
	messages := m.Store()
	stored := func(msgs int64, seq uint64, _ string) {
		if msgs <= 0 || len(due) == 0 || due[0].upTo > seq {
			return
		}
		n := sort.Search(len(due), func(i int) bool { return due[i].upTo > seq })
		if err := repeatAll(messages, m.Config(), seq, due[:n]); err != nil {
			failed(err)
		}
		due = due[n:]
	}
	stored(1, reached, "")
	seam.AfterUpdates(messages, stored)
}

// rememberIDs keeps the skipped messages in the window for duplicates. The server fills that window when the
// Raft group starts, and only with messages that the store still has.
func rememberIDs(ctx context.Context, m seam.Machine, skipped []step, exists func() bool) {
	var ids []seam.MsgID
	for _, s := range skipped {
		ids = append(ids, s.ids...)
	}
	if len(ids) == 0 || !await.Until(ctx, startPoll, func() bool { return !exists() || appliedIndex(m) > 0 }) {
		return
	}
	m.Remember(ids)
}

func appliedIndex(m seam.Machine) (index uint64) {
	if node := m.Node(); node != nil {
		_, _, index = node.Progress()
	}
	return index
}
