package seam

import (
	"bytes"
	"encoding/binary"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file edits the stream state in a Raft snapshot. A replica that has lost messages lists them as deleted when it
// takes a snapshot, and a replica that applies that snapshot deletes them too.
//
// A seqset.Set is a set of sequences, kept as sorted ranges. An expression such as raftLock.of(n) points to a private
// field of the server's Raft node n (layout.go), and readRaftSnapshot and writeRaftSnapshot are the server's own
// functions (links.go).

// UndeleteInSnapshot rewrites a stream's last Raft snapshot, if it has one, so that it lists the given sequences as
// present.
func (r *Raft) UndeleteInSnapshot(node server.RaftNode, present seqset.Set) error {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if node.State() == server.Closed || *raftSnapshotIndex.of(n) == 0 {
		return nil
	}
	last, err := readRaftSnapshot(n)
	if err != nil {
		return err
	}
	state, err := Undeleted(last.State, present)
	if err != nil || bytes.Equal(state, last.State) {
		return err
	}
	last.State = state
	return writeRaftSnapshot(n, last)
}

// Undeleted returns an encoded stream state like the given one, but with the given sequences listed as present. It
// ignores sequences beyond the state's last, and does not change the counts of messages and bytes.
func Undeleted(encoded []byte, present seqset.Set) ([]byte, error) {
	if len(present) == 0 {
		return encoded, nil
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return nil, err
	}
	alreadyPresent := seqset.Held(state)
	restored := present.Intersect(seqset.Range(1, state.LastSeq)).Without(alreadyPresent)
	if len(restored) == 0 {
		return encoded, nil
	}
	return encodeState(state, seqset.Union(alreadyPresent, restored)), nil
}

// encodeState is the inverse of server.DecodeStreamState, and writes the format of nats-server's
// fileStore.EncodedStreamState. It takes the first sequence and the deleted sequences from present, which must
// not be empty.
func encodeState(s *server.StreamReplicatedState, present seqset.Set) []byte {
	// The server's streamStateMagic, streamStateVersion, streamStateVersionSources and runLengthMagic (store.go).
	const (
		magic       = 42 // starts a state
		plain       = 1  // the format version without sources
		withSources = 2  // the format version with sources
		run         = 33 // starts a run of deleted sequences
	)
	b := []byte{magic, plain}
	appendUvarints := func(all ...uint64) {
		for _, n := range all {
			b = binary.AppendUvarint(b, n)
		}
	}
	appendString := func(t string) { b = append(binary.AppendUvarint(b, uint64(len(t))), t...) }
	appendUvarints(s.Msgs, s.Bytes, present[0].First, s.LastSeq, s.Failed)
	if len(s.Sources) > 0 {
		b[1] = withSources
		appendUvarints(uint64(len(s.Sources)))
		for name, source := range s.Sources {
			appendString(name)
			appendUvarints(source.Seq)
			appendString(source.Ident)
		}
	}
	deleted := seqset.Range(present[0].First, s.LastSeq).Without(present)
	appendUvarints(deleted.Len())
	for _, x := range deleted { // run is below 128, so its varint is the single byte that the server expects
		appendUvarints(run, x.First, x.Last-x.First+1)
	}
	return b
}
