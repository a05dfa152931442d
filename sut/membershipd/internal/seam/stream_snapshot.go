package seam

import (
	"bytes"
	"encoding/binary"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// Undelete makes a stream's snapshot list these sequences as present.
func (r *Raft) Undelete(node server.RaftNode, present seqset.Set) error {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if node.State() == server.Closed || *raftCompacted.of(n) == 0 {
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

// Undeleted returns the encoded state of a stream, with these sequences listed as present.
func Undeleted(encoded []byte, present seqset.Set) ([]byte, error) {
	if len(present) == 0 {
		return encoded, nil
	}
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return nil, err
	}
	held := seqset.Held(state)
	more := present.Within(seqset.Range(1, state.LastSeq)).Without(held)
	if len(more) == 0 {
		return encoded, nil
	}
	return encodeState(state, seqset.Union(held, more)), nil
}

// encodeState is the inverse of server.DecodeStreamState, for a state with at least one message.
func encodeState(s *server.StreamReplicatedState, held seqset.Set) []byte {
	const magic, plain, withSources, run = 42, 1, 2, 33
	b := []byte{magic, plain}
	numbers := func(all ...uint64) {
		for _, n := range all {
			b = binary.AppendUvarint(b, n)
		}
	}
	text := func(t string) { b = append(binary.AppendUvarint(b, uint64(len(t))), t...) }
	numbers(s.Msgs, s.Bytes, held[0].First, s.LastSeq, s.Failed)
	if len(s.Sources) > 0 {
		b[1] = withSources
		numbers(uint64(len(s.Sources)))
		for name, source := range s.Sources {
			text(name)
			numbers(source.Seq)
			text(source.Ident)
		}
	}
	deleted := seqset.Range(held[0].First, s.LastSeq).Without(held)
	numbers(deleted.Len())
	for _, x := range deleted {
		numbers(run, x.First, x.Last-x.First+1)
	}
	return b
}
