package repair

import (
	"errors"
	"math"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// VerifyAhead verifies the block that holds seq, and returns the last sequence up to which the running server can read
// the stream without meeting damage. It returns an error if that block is damaged, if the store has known damage, or
// if blocks are still unverified after a fast start.
//
// Background readers call it before they read. If they made the server load a damaged block, the stream would be
// frozen, whereas damage found by the scrub lets the stream serve until it is the node's turn to restart.
func (g *Guard) VerifyAhead(account, stream string, seq uint64) (last uint64, err error) {
	if g.held.Bytes() > 0 || len(g.Status().Damaged) > 0 {
		return 0, errors.New("the scrub has not verified the store yet")
	}
	used := g.inUse(store.Stream{Account: account, Name: stream})
	if used == nil {
		return math.MaxUint64, seam.CheckLayout()
	}
	number, last, newest := used.FirstAtOrAfter(seq)
	s, ok := g.find(account+"/"+stream, false)
	if number == 0 || !ok {
		return seq, nil
	}
	b := s.Block(number)
	b.Last = newest
	found, err := verifyInUse(s, &b, used)
	if found != nil {
		err = errors.New(describe(s, false, *found))
	}
	return last, err
}
