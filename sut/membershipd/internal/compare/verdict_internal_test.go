package compare

import (
	"slices"
	"testing"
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
		v := tally{size: c.size, voters: len(c.replicas)}
		for seq := range c.replicas[0] {
			var sums []uint64
			for _, r := range c.replicas {
				sums = append(sums, uint64(r[seq]-'-'))
			}
			v.vote(uint64(seq+1), sums)
		}
		if !slices.Equal(v.best(), c.best) || v.decided() != c.decided {
			t.Errorf("%s: the best are %v, decided %t", name, v.best(), v.decided())
		}
	}
}
