package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
)

// An Entry is a record of a Raft log.
type Entry struct {
	Position

	Committed uint64   // the last index that the leader knew to be committed
	Commands  [][]byte // as nats-server encodes them
	State     []byte   // of a snapshot that the leader has sent through the log; nil for none

	members []byte // after this entry
}

// Entries calls visit for each entry of a Raft log after a snapshot. It returns [ErrLog] at a gap.
func (s Stream) Entries(ctx context.Context, after Snapshot, visit func(Entry) error) (err error) {
	last := after.Position
	members, _ := after.split()
	if members == nil {
		if members, err = readFile(filepath.Join(s.Dir, peersFile), maxMetaFile); err != nil {
			return err
		}
	}
	return s.entries(ctx, s.Excerpt, last.Index, func(x raw) error {
		logged, ok := entryOf(x)
		if !ok || !logged.follows(last) {
			return fmt.Errorf("%w: after entry %d", ErrLog, last.Index)
		}
		e := Entry{Position: logged.Position, Committed: logged.committed}
		for kind, data := range logged.content() {
			switch kind {
			case partCommand:
				e.Commands = append(e.Commands, data)
			case partSnapshot:
				e.State = data
			case partMembers:
				members = bytes.Clone(data)
			case partMemberAdded, partMemberRemoved:
				members = withMember(members, data, kind == partMemberAdded)
			}
		}
		if _, _, ok := splitMembers(members); !ok {
			return fmt.Errorf("the members of %s at entry %d are unreadable", s.Name, e.Index)
		}
		last, e.members = e.Position, members
		return visit(e)
	})
}

// splitMembers takes apart, little endian: size(4) count(4) id(8) ... rest.
func splitMembers(b []byte) (ids [][]byte, rest []byte, ok bool) {
	const head = 8
	if len(b) < head {
		return nil, nil, false
	}
	end := head + peerLen*uint64(binary.LittleEndian.Uint32(b[4:]))
	if uint64(len(b)) < end {
		return nil, nil, false
	}
	return slices.Collect(slices.Chunk(b[head:end], peerLen)), b[end:], true
}

// withMember returns nil if the members are unreadable.
func withMember(members, id []byte, present bool) []byte {
	ids, rest, ok := splitMembers(members)
	if !ok {
		return nil
	}
	ids = slices.DeleteFunc(ids, func(other []byte) bool { return bytes.Equal(other, id) })
	if present {
		ids = append(ids, id)
	}
	count := binary.LittleEndian.AppendUint32(nil, uint32(len(ids)))
	return slices.Concat(count, count, slices.Concat(ids...), rest)
}
