// Package spelling deals with text as people write it: mistyped words, times, durations, sizes and
// versions, and files as their editors and shells save them.
package spelling

import (
	"cmp"
	"slices"
	"strings"
)

// Distance returns how many characters must be inserted, deleted or replaced to turn a into b.
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

const (
	maxSuggestions = 3
	lettersPerTypo = 3 // one typo is allowed for so many letters; shorter words are not looked for inside names
)

// Similar returns the names that contain a word or differ from it in few letters, the nearest
// first.
func Similar(word string, names []string) []string {
	word = strings.ToLower(word)
	type candidate struct {
		name string
		far  int
	}
	var found []candidate
	for _, name := range names {
		far := Distance(word, name)
		switch {
		case len(word) < lettersPerTypo:
		case strings.HasPrefix(name, word):
			far = 0
		case strings.Contains(name, word):
			far = min(far, 1)
		}
		if far <= len(word)/lettersPerTypo && !slices.Contains(found, candidate{name, far}) {
			found = append(found, candidate{name, far})
		}
	}
	slices.SortStableFunc(found, func(a, b candidate) int { return cmp.Compare(a.far, b.far) })
	var out []string
	for _, c := range found[:min(len(found), maxSuggestions)] {
		out = append(out, c.name)
	}
	return out
}
