package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
)

// A difference that a round cannot judge must not look like agreement, which would lift the replica's fence.
func TestADifferenceWithoutAVoteIsUnproven(t *testing.T) {
	for _, migrating := range []bool{false, true} {
		rd := &round{tally: tally{groupSize: 2, responders: 2}, self: 1, mayLackAcks: true, lossesOnly: migrating,
			knowsAcks: make([]bool, 2)}
		rd.classify(7, []uint64{digestPresent, digestAbsent}, evidenceList{{Time: 1}, {Absent: absence.Unseen}})
		if len(rd.disputes) > 0 || !rd.unprovenSeqs.Has(7) {
			t.Errorf("migrating %t: %d disputes, and %v are unproven", migrating, len(rd.disputes), rd.unprovenSeqs)
		}
	}
}
