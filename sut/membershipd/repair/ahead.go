package repair

import (
	"errors"
	"math"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// VerifyAhead returns up to which sequence the running server can read a stream, from seq on, without
// meeting damage. It is for readers in the background: the server would freeze the stream, while the
// scrub lets it serve until the node has its turn.
func (g *Guard) VerifyAhead(account, stream string, seq uint64) (last uint64, err error) {
	if g.held.Bytes() > 0 || len(g.Status().Damaged) > 0 {
		return 0, errors.New("the scrub has not verified the store yet")
	}
	used := g.inUse(store.Stream{Account: account, Name: stream})
	if used == nil {
		return math.MaxUint64, seam.Resolved()
	}
	number, last, newest := used.Reaching(seq)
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
