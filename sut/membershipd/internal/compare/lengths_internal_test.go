package compare

import "testing"

func TestAMajorityDoesNotDecideALength(t *testing.T) {
	// a, b and B have the same bytes. b and B have the same lengths, in which only B has found a defect. x has other
	// bytes, and o is b on an earlier release.
	copies := map[rune]struct {
		digest uint64
		evidence
	}{
		'a': {10, evidence{Time: 1, Content: 1}}, 'x': {12, evidence{Time: 1, Content: 2}},
		'b': {11, evidence{Time: 1, Content: 1}}, 'B': {11, evidence{Time: 1, Content: 1, Defects: 1}},
		'o': {11, evidence{Time: 1}},
	}
	for replicas, want := range map[string]struct {
		winner int
		doubt  ambiguity
	}{
		"BBa": {2, unambiguous}, "bBa": {2, unambiguous}, "Baa": {1, unambiguous}, "Ba": {1, unambiguous},
		"bba": {0, damagedLength}, "ab": {0, damagedLength}, "xBB": {1, unambiguous}, "oaa": {1, unambiguous},
	} {
		digests, ev := make([]uint64, len(replicas)), make(evidenceList, len(replicas))
		for i, r := range replicas {
			digests[i], ev[i] = copies[r].digest, copies[r].evidence
		}
		v := tally{groupSize: len(digests), responders: len(digests)}
		v.vote(1, digests, ev)
		if doubt, _ := v.ambiguity(); v.bestReplicas()[0] != want.winner || doubt != want.doubt {
			t.Errorf("%s: the best are %v with the doubt %d, want %+v", replicas, v.bestReplicas(), doubt, want)
		}
	}
}
