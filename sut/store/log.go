package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A record of a Raft log is an entry. Its sequence is the entry's index. Little endian:
//
//	leader(8) term(8) committed(8) last_term(8) last_index(8) count(2) [length(4) type(1) data] ...
const entryHead = 42

// ErrLog means that entries of a Raft log are missing.
var ErrLog = errors.New("the Raft log is not continuous")

// Position is the position of an entry in a Raft log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Covers reports whether a log that ends at p has every committed entry of a log that ends at q.
func (p Position) Covers(q Position) bool {
	return p.Term > q.Term || p.Term == q.Term && p.Index >= q.Index
}

// A logEntry is a record of a Raft log.
type logEntry struct {
	Position

	before    Position // of the entry before it
	committed uint64   // the last index that the leader knew to be committed
	count     uint16   // of the parts
	parts     []byte
}

func entryOf(x rawRecord) (e logEntry, ok bool) {
	if len(x.payload) < entryHead {
		return e, false
	}
	number := func(at int) uint64 { return binary.LittleEndian.Uint64(x.payload[at:]) }
	return logEntry{Position{number(8), x.seq}, Position{number(24), number(32)}, number(16),
		binary.LittleEndian.Uint16(x.payload[entryHead-2:]), x.payload[entryHead:]}, true
}

func (e logEntry) follows(last Position) bool { return e.before == last && e.Index == last.Index+1 }

// Types of parts.
const (
	partCommand       = 0
	partMembers       = 2 // all of them
	partMemberAdded   = 3
	partMemberRemoved = 4
	partSnapshot      = 6 // of the stream, consumer or cluster
)

// content returns the type and the data of each part of an entry.
func (e logEntry) content() iter.Seq2[byte, []byte] {
	return func(yield func(byte, []byte) bool) {
		rest := e.parts
		for range e.count {
			if len(rest) < 4 {
				return
			}
			size := binary.LittleEndian.Uint32(rest)
			if rest = rest[4:]; size == 0 || uint64(size) > uint64(len(rest)) || !yield(rest[0], rest[1:size]) {
				return
			}
			rest = rest[size:]
		}
	}
}

// End returns the position of the last readable entry of a Raft log.
func (s Stream) End(ctx context.Context) (end Position, err error) {
	snap, err := s.snapshot()
	if err != nil {
		return end, err
	}
	end = snap.Position
	err = s.entries(ctx, s.Excerpt, end.Index, func(x rawRecord) error {
		if e, ok := entryOf(x); ok {
			end = e.Position
		}
		return nil
	})
	return end, err
}

// Linked reports whether a Raft log has every entry since its snapshot, or since the first entry.
// The index and term of each must follow those of the entry before it.
func (s Stream) Linked(ctx context.Context) (bool, error) {
	snap, err := s.snapshot()
	if err != nil {
		return false, err
	}
	last, linked := snap.Position, true
	err = s.entries(ctx, s.Excerpt, last.Index, func(x rawRecord) error {
		e, ok := entryOf(x)
		linked = linked && ok && e.follows(last)
		last = e.Position
		return nil
	})
	return linked && last.Index > 0, err
}

// entries calls visit for the entries of a source after an index.
func (s Stream) entries(ctx context.Context, from Source, after uint64, visit func(rawRecord) error) error {
	for {
		x, err := from(ctx, after, math.MaxUint64)
		if err != nil {
			return err
		}
		all, err := decode(s.Name, x.Records)
		if err != nil || len(all) == 0 {
			return err
		}
		for _, e := range all {
			if err := visit(e); err != nil {
				return err
			}
		}
		after = x.End
	}
}

// ownFiles are the files of a Raft group that a member keeps when it gets another member's log.
// They have its votes.
var ownFiles = []string{metaFile, metaSumFile, metaKeyFile, "peers.idx", "tav.idx"}

// stagedPrefix begins the name of a complete directory that will replace a log.
const stagedPrefix = ".new."

// Adopt replaces the damaged Raft log of a stopped server by that of another member, as Raft does
// for a member that is far behind. It moves the old log to aside.
//
// If the log is whole up to the other member's snapshot, it keeps that part. After a power failure these
// entries can be all that this member has of their messages.
func (s Stream) Adopt(ctx context.Context, snap Snapshot, from Source, aside string) error {
	if compacted, ok := snapshotPosition(snap.Name); ok {
		if own, whole := s.wholeUpTo(ctx, compacted); whole {
			snap, from = own, Source(s.Excerpt).then(compacted.Index, from)
		}
	}
	staged := filepath.Join(filepath.Dir(s.Dir), stagedPrefix+s.Name)
	if err := s.stage(ctx, snap, from, staged); err != nil {
		return errors.Join(fmt.Errorf("copy the Raft log %s: %w", s.Name, err), os.RemoveAll(staged))
	}
	if err := os.MkdirAll(filepath.Dir(aside), 0o700); err != nil {
		return err
	}
	if _, err := os.Stat(aside); err == nil { // an earlier attempt has moved the damaged log already
		if err := os.RemoveAll(s.Dir); err != nil {
			return err
		}
	} else if err := os.Rename(s.Dir, aside); err != nil {
		return err
	}
	return errors.Join(syncDir(filepath.Dir(aside)), finishAdoption(filepath.Dir(s.Dir)))
}

// wholeUpTo returns the snapshot of a Raft log, and whether it verifies and has entries that lead up to end.
func (s Stream) wholeUpTo(ctx context.Context, end Position) (Snapshot, bool) {
	var found Audited
	snap, err := s.Snapshot()
	if err != nil || s.auditSnapshots(ctx, &found) != nil || len(found.Damaged) > 0 || snap.Index >= end.Index {
		return snap, false
	}
	last := snap.Position
	err = s.entries(ctx, s.Excerpt, last.Index, func(x rawRecord) error {
		if e, ok := entryOf(x); ok && e.follows(last) && e.Index <= end.Index {
			last = e.Position
		}
		return nil
	})
	return snap, err == nil && last == end
}

// then reads up to the sequence last from s, and goes on with rest.
func (s Source) then(last uint64, rest Source) Source {
	return func(ctx context.Context, after, before uint64) (Excerpt, error) {
		if after < last {
			return s(ctx, after, min(before, last+1))
		}
		return rest(ctx, after, before)
	}
}

func (s Stream) stage(ctx context.Context, snap Snapshot, from Source, dir string) error {
	if err := s.checkDecryptable(); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), s.dropDamagedLogKey()); err != nil {
		return err
	}
	for _, sub := range []string{msgsDir, snapshotsDir} {
		if err := os.MkdirAll(filepath.Join(dir, sub), 0o750); err != nil {
			return err
		}
	}
	last := Position{}
	if snap.Name != "" {
		path := filepath.Join(dir, snapshotsDir, filepath.Base(snap.Name))
		if err := writeSynced(path, snap.Data); err != nil {
			return err
		}
		newest, err := (Stream{Dir: dir}).snapshot()
		if err != nil || newest.path == "" {
			return errors.Join(err, fmt.Errorf("%q is not a snapshot", snap.Name))
		}
		last = newest.Position
	}
	w := &writer{stream: s, dir: filepath.Join(dir, msgsDir), number: 1, last: math.MaxUint32}
	defer w.close() //nolint:errcheck // closed already, or the error is another one
	err := s.entries(ctx, from, last.Index, func(x rawRecord) error {
		if x.seq != last.Index+1 {
			return fmt.Errorf("%w: entry %d follows %d", ErrLog, x.seq, last.Index)
		}
		last.Index = x.seq
		return w.add(x)
	})
	if err == nil && last.Index == 0 {
		err = fmt.Errorf("%w: the log is empty", ErrLog)
	}
	if err := errors.Join(err, w.close()); err != nil {
		return err
	}
	for _, b := range w.written {
		if err := s.installBlock(b); err != nil {
			return err
		}
	}
	for _, name := range ownFiles {
		b, err := os.ReadFile(filepath.Join(s.Dir, name))
		if err == nil {
			err = writeSynced(filepath.Join(dir, name), b)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return errors.Join(syncDir(filepath.Join(dir, msgsDir)), syncDir(filepath.Join(dir, snapshotsDir)), syncDir(dir),
		syncDir(filepath.Dir(dir)))
}

func writeSynced(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600) //nolint:gosec // below the store
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

// FinishRepairs completes the replacement of Raft logs, encrypted files and metadata after a crash. It discards a
// replacement that was not committed. It needs the keys only where nats-server itself has crashed while it changed the
// cipher.
func (k Keys) FinishRepairs(root string) error {
	dirs, err := filepath.Glob(filepath.Join(root, jetstreamDir, "*", raftDir))
	for _, d := range dirs {
		err = errors.Join(err, finishAdoption(d))
	}
	return errors.Join(err, k.finishInstalls(filepath.Join(root, jetstreamDir)))
}

// finishAdoption renames staged logs whose predecessor was moved away. It removes the others, which
// may be incomplete.
func finishAdoption(groups string) error {
	names, err := subdirs(groups)
	if err != nil {
		return err
	}
	for _, n := range names {
		name, staged := strings.CutPrefix(n, stagedPrefix)
		switch {
		case !staged:
		case slices.Contains(names, name):
			err = errors.Join(err, os.RemoveAll(filepath.Join(groups, n)))
		default:
			err = errors.Join(err, os.Rename(filepath.Join(groups, n), filepath.Join(groups, name)))
		}
	}
	return errors.Join(err, syncDir(groups))
}
