package raft

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/s2"

	"github.com/unibus/unibus/sut/store"
)

// This file decodes the Raft messages that the monitor sees on the simulated network and in the nodes' logs. The
// decoders mirror decodeAppendEntry, decodeAppendEntryResponse, decodeVoteRequest, decodeVoteResponse and
// decodePeerState in nats-server's server/raft.go. Layouts give field sizes in bytes in parentheses. A position is
// term(8) index(8).

// All numbers are little endian.
var le = binary.LittleEndian

const peerLen = 8 // the length of a peer ID

type position = store.Position

func positionAt(b []byte) position { return position{Term: le.Uint64(b), Index: le.Uint64(b[8:])} }

// An appendEntry is a heartbeat, or has the parts of one entry. The log stores it as it was sent:
//
//	leader(8) term(8) commit(8) previous(16) count(2) [length(4) type(1) data]... later additions
type appendEntry struct {
	leader       string
	term, commit uint64
	previous     position
	parts        []entryPart
	sum          uint32 // of the parts
}

// An entryPart is one of the operations that a log entry batches. nats-server calls it an Entry.
type entryPart struct {
	kind byte
	data []byte
}

// Types of parts. They are the values of nats-server's EntryType.
const (
	partNormal   = 0
	partMembers  = 2 // EntryPeerState
	partAdd      = 3
	partRemove   = 4
	partTransfer = 5
	partSnapshot = 6
)

func decodeAppend(b []byte) (a appendEntry, ok bool) {
	const head = 42 // the fields up to and including count
	if len(b) < head {
		return a, false
	}
	a = appendEntry{leader: string(b[:peerLen]), term: le.Uint64(b[8:]), commit: le.Uint64(b[16:]),
		previous: positionAt(b[24:])}
	rest := b[head:]
	for range le.Uint16(b[head-2:]) {
		if len(rest) < 4 {
			return a, false
		}
		size := int(le.Uint32(rest))
		if rest = rest[4:]; size <= 0 || size > len(rest) {
			return a, false
		}
		a.parts = append(a.parts, entryPart{kind: rest[0], data: rest[1:size]})
		rest = rest[size:]
	}
	a.sum = crc32.ChecksumIEEE(b[head : len(b)-len(rest)])
	return a, true
}

// last returns the position of the entry that a carries or, for a heartbeat, of the previous entry.
func (a appendEntry) last() position {
	if len(a.parts) == 0 {
		return a.previous
	}
	return position{Term: a.term, Index: a.previous.Index + 1}
}

// isSnapshot reports whether a is a catch-up snapshot, which replaces the entries up to a.previous.
// nats-server's sendSnapshotToFollower sends the snapshot and the members together.
func (a appendEntry) isSnapshot() bool {
	return len(a.parts) == 2 && a.parts[0].kind == partSnapshot && a.parts[1].kind == partMembers
}

// An ack answers an appendEntry: last(16) peer(8) success(1).
type ack struct {
	last    position
	peer    string
	success bool
}

func decodeAck(b []byte) (ack, bool) {
	if len(b) != 25 {
		return ack{}, false
	}
	return ack{last: positionAt(b), peer: string(b[16:24]), success: b[24] == 1}, true
}

// A voteRequest is term(8) last(16) candidate(8).
type voteRequest struct {
	term      uint64
	last      position
	candidate string
}

func decodeVoteRequest(b []byte) (voteRequest, bool) {
	if len(b) != 32 {
		return voteRequest{}, false
	}
	return voteRequest{term: le.Uint64(b), last: positionAt(b[8:]), candidate: string(b[24:])}, true
}

// A vote is term(8) peer(8) flags(1).
type vote struct {
	term           uint64
	peer           string
	granted, empty bool // empty: the voter has no log
}

func decodeVote(b []byte) (vote, bool) {
	if len(b) != 17 {
		return vote{}, false
	}
	return vote{term: le.Uint64(b), peer: string(b[8:16]), granted: b[16]&1 != 0, empty: b[16]&2 != 0}, true
}

// decodeMembers reads size(4) count(4) [peer(8)]... The size is larger than the count while the
// meta group forms.
func decodeMembers(b []byte) (peers []string, size int) {
	const head = 8
	if len(b) < head || len(b) < head+peerLen*int(le.Uint32(b[4:])) {
		return nil, 0
	}
	for i := range int(le.Uint32(b[4:])) {
		peers = append(peers, string(b[head+peerLen*i:][:peerLen]))
	}
	return peers, int(le.Uint32(b))
}

// An assignment is a meta group entry that assigns a stream or a consumer to a Raft group, or deletes it.
type assignment struct {
	Asset
	group          string // the Raft group's name
	catchUpSubject string // the subject of the stream's catch-up requests
}

// decodeAssignment decodes an operation byte followed by JSON, which may be compressed with S2.
func decodeAssignment(data []byte) (assignment, bool) {
	if len(data) < 2 {
		return assignment{}, false
	}
	var r io.Reader = bytes.NewReader(data[1:])
	if data[1] != '{' {
		r = s2.NewReader(r)
	}
	var raw struct {
		Client     struct{ Acc, Svc string }
		Group      struct{ Name string }
		Stream     json.RawMessage // its configuration, or for a consumer its name
		Name, Sync string
	}
	if json.NewDecoder(r).Decode(&raw) != nil || raw.Group.Name == "" {
		return assignment{}, false
	}
	var stream struct{ Name string }
	ok := json.Unmarshal(raw.Stream, &stream.Name) == nil || json.Unmarshal(raw.Stream, &stream) == nil
	// As in the server's ClientInfo.serviceAccount, the service account takes precedence over the client's own.
	asset := Asset{Account: cmp.Or(raw.Client.Svc, raw.Client.Acc), Stream: stream.Name, Consumer: raw.Name}
	return assignment{Asset: asset, group: raw.Group.Name, catchUpSubject: raw.Sync}, ok
}
