package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
)

// This file reads a Raft log from a stopped node's files. nats-server stores the log like a stream, with one record for
// each entry. An entry consists of parts: commands for the state machine, a snapshot, or changes to the group's
// membership. The reader applies the membership changes as it goes, starting from the list in the snapshot, or from the
// log's peers file if the snapshot has none.

// An Entry is a record of a Raft log.
type Entry struct {
	Position

	Committed uint64   // the last index that the leader knew to be committed
	Commands  [][]byte // as nats-server encodes them
	State     []byte   // the state in a snapshot that the leader sent through the log, or nil

	members []byte // the group's encoded membership after this entry; see splitMembers
}

// Entries calls visit for each entry of a Raft log that follows the snapshot, in order. It stops at the first error
// from visit, and returns an error that wraps [ErrLog] if an entry is missing.
func (s Stream) Entries(ctx context.Context, snapshot Snapshot, visit func(Entry) error) (err error) {
	last := snapshot.Position
	members, _ := snapshot.split() // the snapshot's membership, without the state machine's state
	if members == nil {
		if members, err = readFile(filepath.Join(s.Dir, peersFile), maxMetaFile); err != nil {
			return err
		}
	}
	// s.Excerpt is the method that reads a range of records from this log's own files.
	return s.entries(ctx, s.Excerpt, last.Index, func(record rawRecord) error {
		logged, ok := entryOf(record)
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
		e.members = members
		last = e.Position
		return visit(e)
	})
}

// splitMembers splits an encoded Raft membership into the peer IDs and the bytes that follow them. The layout is that
// of nats-server's encodePeerState. It is little endian, with sizes in bytes:
//
//	cluster_size(4) count(4) [peer_id(8)]... rest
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

// withMember returns the encoded membership with the peer id added or removed, and with the cluster size set to the
// number of peers, as nats-server's adjustClusterSizeAndQuorum does. It returns nil if members is malformed.
func withMember(members, id []byte, add bool) []byte {
	ids, rest, ok := splitMembers(members)
	if !ok {
		return nil
	}
	ids = slices.DeleteFunc(ids, func(other []byte) bool { return bytes.Equal(other, id) })
	if add {
		ids = append(ids, id)
	}
	count := binary.LittleEndian.AppendUint32(nil, uint32(len(ids)))
	return slices.Concat(count /* cluster_size */, count, slices.Concat(ids...), rest)
}
