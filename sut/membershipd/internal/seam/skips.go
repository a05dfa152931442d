package seam

import (
	"github.com/nats-io/nats-server/v2/server"
)

// skipUpTo is the command with which a replica skips the sequences up to last that it has not reached.
func skipUpTo(last uint64) []byte { return encodeDeleteRange(&server.DeleteRange{First: 1, Num: last}) }

// ProposeSkip brings all replicas of a stream to the sequence last, at least.
func ProposeSkip(node server.RaftNode, last uint64) error {
	return node.Propose(node.Term(), skipUpTo(last))
}

// SkipBefore calls last before each message or gap that a leader proposes, under the group's lock. Unless
// that returns 0, the command of ProposeSkip goes first.
func SkipBefore(node server.RaftNode, last func() uint64) {
	q := *raftProposals.of(raftOf(node))
	proposalQueue.onPush(q, func(proposal *proposedEntry, _ uint64) {
		if !takesSequences(*proposalEntry.of(proposal)) {
			return
		}
		if seq := last(); seq > 0 {
			skip := newProposal()
			copyProposal(skip, proposal)
			*proposalEntry.of(skip) = &server.Entry{Type: server.EntryNormal, Data: skipUpTo(seq)}
			proposalQueue.add(q, skip)
		}
	})
}

func takesSequences(e *server.Entry) bool {
	return e.Type == server.EntryNormal && len(e.Data) > 0 &&
		(e.Data[0] == opMessage || e.Data[0] == opCompressedMessage || e.Data[0] == opSkip)
}
