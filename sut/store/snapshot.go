package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A snapshot is named after the last entry of the log that it replaces. Little endian:
//
//	term(8) index(8) length(4) state of the peers, state of the stream, consumer or cluster, checksum(8)
const (
	snapshotHead = 20
	snapshotsDir = "snapshots" // below a raft group
	maxSnapshot  = 1 << 30
)

// A Snapshot is the newest snapshot of a Raft log, with the name of its file.
type Snapshot struct {
	Position // of the last entry that it replaces

	Name string // "" for none
	Data []byte
}

// State returns the state of the stream, consumer or cluster, as nats-server encodes it.
func (s Snapshot) State() []byte {
	_, state := s.split()
	return state
}

// Alone reports whether the group had one member, and returns the last entry that the snapshot replaces.
func (s Snapshot) Alone() (last Entry, alone bool) {
	members, _ := s.split()
	return Entry{Position: s.Position, members: members}, isAlone(members)
}

// split returns the state of the peers, and that of the stream, consumer or cluster.
func (s Snapshot) split() (peers, state []byte) {
	if len(s.Data) < snapshotHead+sumLen {
		return nil, nil
	}
	both := s.Data[snapshotHead : len(s.Data)-sumLen]
	size := min(int(binary.LittleEndian.Uint32(s.Data[snapshotHead-4:])), len(both))
	return both[:size], both[size:]
}

// Snapshot reads the newest snapshot. It returns an empty one if there is none.
func (s Stream) Snapshot() (Snapshot, error) {
	newest, err := s.snapshot()
	if err != nil || newest.path == "" {
		return Snapshot{}, err
	}
	b, err := readFile(newest.path, maxSnapshot)
	return Snapshot{newest.Position, filepath.Base(newest.path), b}, err
}

type snapshot struct {
	Position

	path string // "" for none
}

// snapshot finds the newest snapshot.
func (s Stream) snapshot() (newest snapshot, err error) {
	files, err := s.snapshotFiles()
	for _, f := range files {
		if p, ok := snapshotPosition(f); ok && p.Covers(newest.Position) {
			newest = snapshot{p, f}
		}
	}
	return newest, err
}

// snapshotPosition reads the name of a snapshot's file.
func snapshotPosition(path string) (Position, bool) {
	part := strings.Split(filepath.Base(path), ".")
	if len(part) != 3 {
		return Position{}, false
	}
	term, errTerm := strconv.ParseUint(part[1], 10, 64)
	index, errIndex := strconv.ParseUint(part[2], 10, 64)
	return Position{term, index}, errTerm == nil && errIndex == nil
}

// auditSnapshots verifies the checksums of a Raft log's snapshots.
func (s Stream) auditSnapshots(ctx context.Context, out *Audited) error {
	files, err := s.snapshotFiles()
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.auditSnapshot(f, out); err != nil {
			return err
		}
	}
	return nil
}

// snapshotFiles leaves out a snapshot that a crash has interrupted. nats-server removes it.
func (s Stream) snapshotFiles() ([]string, error) {
	files, err := filepath.Glob(filepath.Join(s.Dir, snapshotsDir, "snap.*"))
	return slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, ".tmp") }), err
}

func (s Stream) auditSnapshot(path string, out *Audited) error {
	b, err := readFile(path, maxSnapshot)
	if err != nil {
		out.Damaged = append(out.Damaged, Damage{Kind: Unreadable, Why: err.Error()})
		return nil //nolint:nilerr // that is what the audit finds
	}
	out.Bytes += int64(len(b))
	h, err := newHash(s.Name)
	if err != nil {
		return err
	}
	if len(b) >= sumLen {
		_, _ = h.Write(b[:len(b)-sumLen]) // a hash never fails to write
		if bytes.Equal(h.Sum(nil), b[len(b)-sumLen:]) {
			return nil
		}
	}
	out.Damaged = append(out.Damaged, Damage{Kind: Checksum, Length: int64(len(b)), Why: "the checksum of " +
		filepath.Base(path) + " is wrong"})
	return nil
}

// DropSnapshots moves the damaged snapshots of a Raft log to aside.
func (s Stream) DropSnapshots(aside string) error {
	files, err := s.snapshotFiles()
	if err != nil {
		return err
	}
	for _, f := range files {
		var found Audited
		if err := s.auditSnapshot(f, &found); err != nil {
			return err
		}
		if len(found.Damaged) == 0 {
			continue
		}
		if err := os.Rename(f, filepath.Join(aside, filepath.Base(f))); err != nil {
			return err
		}
		if err := syncDir(filepath.Dir(f)); err != nil {
			return err
		}
	}
	return syncDir(aside)
}

// UseSentSnapshot makes the last snapshot that a leader has sent through a Raft log the newest snapshot
// of that log. It returns false if none was sent since the newest one.
//
// Without that, nats-server loses messages, up to 2.15.4 at least. If it syncs always, it begins by
// removing all messages that are not in the newest snapshot, and expects to find them in the log. But
// when a stream gets more than one replica, the log gets a snapshot instead of the last messages before
// that. So no node has these messages any more, and the stream waits for them for ever.
func (s Stream) UseSentSnapshot(ctx context.Context) (bool, error) {
	newest, err := s.snapshot()
	if err != nil || newest.path == "" { // the leader of a restore has one, and the server spares that of a scale-up
		return false, err
	}
	var found Audited
	if err := s.auditSnapshot(newest.path, &found); err != nil || len(found.Damaged) > 0 {
		return false, err
	}
	old, err := s.Snapshot()
	if err != nil {
		return false, err
	}
	last, alone := old.Alone()
	if last.members == nil {
		return false, nil
	}
	sent, err := s.sentSnapshot(ctx, newest.Position, alone)
	if err != nil || sent.state == nil {
		return false, err
	}
	err = s.InstallSnapshot(Entry{Position: sent.Position, members: last.members}, sent.state)
	return err == nil, err
}

// InstallSnapshot makes a stopped Raft group start from a state, in the place of its entries up to a
// committed one that [Stream.Entries] has given.
func (s Stream) InstallSnapshot(last Entry, state []byte) error {
	b := binary.LittleEndian.AppendUint64(nil, last.Term)
	b = binary.LittleEndian.AppendUint64(b, last.Index)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(last.members)))
	b = append(append(b, last.members...), state...)
	h, err := newHash(s.Name)
	if err != nil {
		return err
	}
	_, _ = h.Write(b) // a hash never fails to write
	staged := filepath.Join(s.Dir, "snapshot"+newSuffix)
	if err := writeSynced(staged, h.Sum(b)); err != nil {
		return err
	}
	dir := filepath.Join(s.Dir, snapshotsDir)
	err = os.Rename(staged, filepath.Join(dir, fmt.Sprintf("snap.%d.%d", last.Term, last.Index)))
	return errors.Join(err, syncDir(dir))
}

// isAlone reports whether a group has one member.
func isAlone(members []byte) bool {
	return len(members) >= 8 && binary.LittleEndian.Uint32(members[4:]) == 1
}

// A sentSnapshot is a snapshot in an entry of a Raft log.
type sentSnapshot struct {
	Position

	state []byte // nil for none
}

// sentSnapshot finds the last committed snapshot in the entries after a position, up to the first
// change of members. What the only member has written is committed.
func (s Stream) sentSnapshot(ctx context.Context, last Position, alone bool) (committed sentSnapshot, err error) {
	errEnd := errors.New("the search ends")
	var found sentSnapshot
	err = s.entries(ctx, s.Excerpt, last.Index, func(x rawRecord) error {
		e, ok := entryOf(x)
		if !ok || !e.follows(last) {
			return errEnd
		}
		last = e.Position
		if e.committed >= found.Index {
			committed = found
		}
		for kind, data := range e.content() {
			switch kind {
			case partMembers, partMemberAdded, partMemberRemoved:
				return errEnd
			case partSnapshot:
				found = sentSnapshot{e.Position, bytes.Clone(data)}
				if alone {
					committed = found
				}
			}
		}
		return nil
	})
	if errors.Is(err, errEnd) {
		err = nil
	}
	return committed, err
}
