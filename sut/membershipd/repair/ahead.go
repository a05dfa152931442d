package repair

import (
	"errors"
	"math"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file lets package compare, which reads streams in the background, check a block before it makes the server load
// it. A block is one message file of a stream. The scrub is the background verification of the store (scrub.go). After
// a fast start, the blocks that nobody has verified yet are "held" (faststart.go). A stream is "frozen" when its disk
// I/O is blocked on this node until a restart (stop.go).

// VerifyAhead verifies the block that holds seq, and returns the last sequence up to which the running server can read
// the stream without meeting damage. It returns an error if that block is damaged, if the store has known damage, or
// if blocks are still unverified after a fast start.
//
// Background readers call it before they read. If they made the server load a damaged block, the stream would be
// frozen, whereas damage found by the scrub lets the stream serve until it is the node's turn to restart.
func (g *Guard) VerifyAhead(account, stream string, seq uint64) (lastSeq uint64, err error) {
	if g.held.Bytes() > 0 || len(g.Status().Damaged) > 0 {
		return 0, errors.New("the scrub has not verified the store yet")
	}
	serverView := g.serverBlocks(store.Stream{Account: account, Name: stream})
	if serverView == nil {
		// The server does not have the stream open, so it loads no block. But serverBlocks also returns nil if the daemon
		// cannot read this server's private state, and seam.CheckLayout then returns an error.
		return math.MaxUint64, seam.CheckLayout()
	}
	number, lastSeq, isLastBlock := serverView.FirstAtOrAfter(seq)
	s, ok := g.findStream(account + "/" + stream)
	if number == 0 || !ok { // no block reaches seq, or the stream has no directory
		return seq, nil
	}
	b := s.Block(number)
	b.Last = isLastBlock
	found, err := verifyInUse(s, &b, serverView)
	if found != nil {
		err = errors.New(describeDamage(s, false /* log */, *found))
	}
	return lastSeq, err
}
