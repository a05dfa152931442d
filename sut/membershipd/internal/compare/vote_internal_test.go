package compare

import (
	"fmt"
	"slices"
	"testing"
	"unicode"

	"github.com/unibus/unibus/sut/membershipd/internal/absence"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

func TestVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		replicas []string // a letter for each message, the leader first
		size     int
		best     []int
		decided  bool
	}{
		"equal":                    {[]string{"ab", "ab"}, 3, []int{0, 1}, true},
		"the leader lacks one":     {[]string{"a-", "ab", "ab"}, 3, []int{1, 2}, true},
		"a majority lacks one":     {[]string{"ab", "a-", "a-"}, 3, []int{1, 2}, true},
		"two lack different ones":  {[]string{"-b", "a-", "ab"}, 3, []int{2}, true},
		"one lacks, one has more":  {[]string{"ab", "--", "a-"}, 3, []int{2}, true},
		"all lack some":            {[]string{"--cde", "ab-de", "abc--"}, 3, []int{1}, true},
		"R2 prefers the message":   {[]string{"a-", "ab"}, 2, []int{1}, true},
		"R2 prefers the leader":    {[]string{"ax", "ab"}, 2, []int{0}, true},
		"the third is silent":      {[]string{"a-", "ab"}, 3, []int{1}, false},
		"two of five are too few":  {[]string{"a", "a", "-"}, 5, []int{0, 1}, false},
		"three of five are enough": {[]string{"-", "a", "a", "a"}, 5, []int{1, 2, 3}, true},
	} {
		v := tally{groupSize: c.size, responders: len(c.replicas)}
		for seq := range c.replicas[0] {
			var sums []uint64
			for _, r := range c.replicas {
				sums = append(sums, uint64(r[seq]-'-'))
			}
			v.vote(uint64(seq+1), sums, nil)
		}
		if !slices.Equal(v.bestReplicas(), c.best) || v.decided() != c.decided {
			t.Errorf("%s: the best are %v, decided %t", name, v.bestReplicas(), v.decided())
		}
	}
}

func TestAFencedReplicaLosesTies(t *testing.T) {
	// One replica does not respond. a and b are two forms of one message, R has removed it, L has lost it, and
	// the stream of E ends before it.
	words := map[rune]evidence{'a': {Time: 1}, 'b': {Time: 1}, 'R': {Absent: absence.Removed},
		'L': {Absent: absence.Lost}, 'E': {Absent: absence.Unreached}}
	for _, c := range []struct {
		replicas string
		fenced   []int
		best     int
	}{
		{"Ra", nil, 1}, {"Ra", []int{1}, 0}, {"Ra", []int{0, 1}, 1}, {"ab", []int{0}, 1},
		{"La", []int{1}, 1}, {"Ea", []int{1}, 1}, // a message loses only to a removal
		{"abL", []int{0}, 1}, {"abE", []int{0}, 1}, // a third replica's gap does not help the fenced form
		{"abL", []int{0, 1}, 0}, {"abLL", []int{0}, 1},
	} {
		n := len(c.replicas)
		digests, ev := make([]uint64, n), make(evidenceList, n)
		for i, r := range c.replicas {
			if ev[i] = words[r]; ev[i].Time != 0 {
				digests[i] = uint64(r)
			}
		}
		v := tally{groupSize: n + 1, responders: n, losesTies: c.fenced}
		v.vote(1, digests, ev)
		if !slices.Equal(v.bestReplicas(), []int{c.best}) || v.decided() {
			t.Errorf("%+v: the best are %v, decided %t", c, v.bestReplicas(), v.decided())
		}
	}
}

func TestAnEvictionExcusesNoNeededMessage(t *testing.T) {
	at := seqset.Range(1, 1)
	// h and n have the message, and n has a consumer that needs it. The rest lack it: K knows of the eviction,
	// P presumes it, B is busy at its limit or runs an earlier release, and L has lost the message.
	words := map[rune]response{'h': {}, 'n': {Outstanding: at},
		'K': {Evictions: absence.Evictions{Known: at, Wanted: at}}, 'B': {Evictions: absence.Evictions{Known: at}},
		'P': {Evictions: absence.Evictions{Presumed: at, Wanted: at}}, 'L': {Evictions: absence.Evictions{Wanted: at}}}
	for replicas, want := range map[string]evictionVerdict{
		"hnK": {}, "hnP": {}, "nK": {}, "hhL": {}, "hhnKP": {}, "nLL": {},
		"hhK": {allowed: at}, "hhP": {allowed: at}, "nKP": {allowed: at}, "nKB": {allowed: at, byMajority: at},
		"hnB": {allowed: at, deferred: at}, "hhnBL": {allowed: at, deferred: at},
	} {
		said, lacking := make([]response, len(replicas)), make([]seqset.Set, len(replicas))
		for i, r := range replicas {
			if said[i] = words[r]; unicode.IsUpper(r) {
				lacking[i] = at
			}
		}
		if got := (&tally{groupSize: len(said)}).classifyEvictions(at, said, lacking); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: got %+v, want %+v", replicas, got, want)
		}
	}
}

func TestOnlyARemovalOutvotesAMessage(t *testing.T) {
	// a and b are two forms of one message, and x is another message. The rest lack it.
	words := map[rune]evidence{'a': {Time: 1}, 'b': {Time: 1}, 'x': {Time: 2}, 'R': {Absent: absence.Removed},
		'U': {Absent: absence.Unseen}, 'L': {Absent: absence.Lost}, 'E': {Absent: absence.Unreached}, '?': {}}
	for replicas, want := range map[string]struct {
		winner int
		doubt  ambiguity
	}{
		"RRa": {0, unambiguous}, "RUa": {0, unambiguous}, "R?a": {0, unambiguous}, "RUUaa": {0, unambiguous},
		"LLa": {2, unambiguous}, "LUa": {2, unambiguous}, "UUa": {2, unambiguous}, "LLLLa": {4, unambiguous},
		"Raa": {1, unambiguous}, "Eaa": {1, unambiguous}, "Ra": {1, unambiguous}, "baa": {1, unambiguous},
		"RLa": {0, unexplainedRemoval}, "??a": {0, unexplainedRemoval}, "L?a": {0, unexplainedRemoval},
		"EEa": {0, twoHistories}, "xaa": {1, twoHistories}, "xRa": {0, twoHistories},
	} {
		sums, said := make([]uint64, len(replicas)), make(evidenceList, len(replicas))
		for i, r := range replicas {
			said[i] = words[r]
			if said[i].Time != 0 {
				sums[i] = uint64(r)
			}
		}
		v := tally{groupSize: len(sums), responders: len(sums)}
		v.vote(1, sums, said)
		if doubt, _ := v.ambiguity(); v.bestReplicas()[0] != want.winner || doubt != want.doubt {
			t.Errorf("%s: the best are %v with the doubt %d, want %+v", replicas, v.bestReplicas(), doubt, want)
		}
	}
}
