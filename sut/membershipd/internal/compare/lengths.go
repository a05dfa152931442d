package compare

import (
	"bytes"
	"hash/fnv"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file decides between copies of a message that differ only in the length of the subject or of the headers.
//
// The checksum of a stored message does not cover those lengths. A flipped bit can therefore turn the subject "k1" and
// the payload "abc" into "k1a" and "bc", and the record still passes verification. A replica that catches up from the
// damaged one copies the result, so the damage can reach a majority.
//
// Copies with the same bytes and different lengths prove such damage, but counting them does not show which one is
// intact. Each replica looks for defects in its copy instead, and the copy with the fewest defects wins. If that does
// not single out a copy, the operator decides (resolve.go), and no replica is overwritten until then.

// evidenceFor returns what a replica reports about a disputed message that it has.
func (r *replica) evidenceFor(m *seam.Message) evidence {
	sum := fnv.New64a()
	for _, field := range [][]byte{[]byte(m.Subject), m.Header, m.Body} {
		_, _ = sum.Write(field) // a hash never fails to write
	}
	return evidence{Time: m.Time, Content: max(sum.Sum64(), 1), Defects: r.countDefects(m)}
}

// countDefects counts the signs that a length in a message's record is wrong. An intact message can show some too, for
// example after its subject was removed from the stream's configuration, so only the comparison of counts matters.
func (r *replica) countDefects(m *seam.Message) (n int) {
	validSubject := server.IsValidPublishSubject(m.Subject)
	matches := func(filter string) bool { return server.SubjectMatchesFilter(m.Subject, filter) }
	// A stream with sources or a subject transform also stores subjects that it does not listen on.
	cfg := r.StreamConfig()
	storesOwnSubjects := cfg.Mirror == nil && len(cfg.Sources) == 0 && cfg.SubjectTransform == nil
	for _, defect := range []bool{
		!validSubject,
		storesOwnSubjects && !slices.ContainsFunc(cfg.Subjects, matches),
		// The store's index has the subject with which the message was stored, unless the server has rebuilt the
		// index from the damaged block, as it may after a crash.
		!validSubject || r.Store().SubjectsTotals(m.Subject)[m.Subject] == 0,
		len(m.Header) > 0 && !bytes.HasSuffix(m.Header, []byte("\r\n\r\n")),
	} {
		if defect {
			n++
		}
	}
	return n
}

// settleLengths corrects a dispute that a message has won, if other replicas have that message with other lengths.
func (d *dispute) settleLengths(ev evidenceList) {
	winner := ev[slices.Index(d.sides, d.winner)]
	if winner.Content == 0 { // an earlier release
		return
	}
	// Replicas on one side have the same copy, so a defect that any of them has found counts for the side.
	defects := map[byte]int{}
	for i, side := range d.sides {
		if ev[i].Content == winner.Content {
			defects[side] = max(defects[side], ev[i].Defects)
		}
	}
	for _, side := range d.sides {
		if n, sameContent := defects[side]; sameContent && n < defects[d.winner] {
			d.winner = side
		}
	}
	for side, n := range defects {
		if side != d.winner && n == defects[d.winner] {
			d.ambiguity = damagedLength
		}
	}
}
