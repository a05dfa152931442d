package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
)

// A difference that a round cannot judge must not look like agreement, which would lift the replica's fence.
func TestADifferenceWithoutAVoteIsUnproven(t *testing.T) {
	for _, migrating := range []bool{false, true} {
		rd := &round{tally: tally{groupSize: 2, responders: 2}, self: 1, mayLackAcks: true, migrating: migrating,
			knowsAcks: make([]bool, 2)}
		rd.classify(7, []uint64{digestPresent, digestAbsent}, evidenceList{{Time: 1}, {Absent: absence.Unseen}})
		if len(rd.disputes) > 0 || !rd.unprovenSeqs.Has(7) {
			t.Errorf("migrating %t: %d disputes, and %v are unproven", migrating, len(rd.disputes), rd.unprovenSeqs)
		}
	}
}

// Copying the leader drops every message that the leader lacks, whether or not the round has voted on it.
func TestAResyncQuarantinesWhatTheLeaderLacks(t *testing.T) {
	has := evidence{Time: 1}
	unseen := evidence{Absent: absence.Unseen}
	removed := evidence{Absent: absence.Removed}
	const leader, local = 0, 1
	for name, c := range map[string]struct {
		digests     []uint64
		ev          evidenceList
		quarantined bool
	}{
		"the last copy":      {[]uint64{digestAbsent, digestPresent, digestAbsent}, evidenceList{unseen, has, unseen}, true},
		"the leader lacks":   {[]uint64{digestAbsent, digestPresent, digestPresent}, evidenceList{unseen, has, has}, true},
		"the leader has it":  {[]uint64{digestPresent, digestPresent, digestAbsent}, evidenceList{has, has, unseen}, false},
		"an ack removed it":  {[]uint64{digestAbsent, digestPresent, digestPresent}, evidenceList{removed, has, has}, false},
		"it is acknowledged": {[]uint64{digestAbsent, digestAcked, digestAbsent}, evidenceList{unseen, has, unseen}, false},
	} {
		for _, migrating := range []bool{false, true} {
			rd := &round{tally: tally{groupSize: 3, responders: 3}, self: local, mayLackAcks: true, migrating: migrating,
				knowsAcks: make([]bool, 3)}
			rd.classify(7, c.digests, c.ev)
			if got := rd.droppedByCopying(leader).Has(7); got != c.quarantined {
				t.Errorf("%s, migrating %t: quarantined is %t", name, migrating, got)
			}
		}
	}
}
