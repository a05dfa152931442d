package app

import (
	"bytes"
	"maps"
	"slices"
)

// countRows counts the effects of each request in the output of a command. One row may have its value several
// times, as its key and in its body. One line may have many rows, as a list in JSON does. The count is unclear,
// and at its lowest, if the output does not tell these apart.
func countRows(output []byte, find func([]byte) []string,
	requests map[string]bool) (rows map[string]uint64, unclear bool) {
	rows = map[string]uint64{}
	var before uint64
	for line := range bytes.Lines(output) {
		values := find(line)
		if len(values) == 0 { // a program has values of its own
			values = []string{string(bytes.TrimSpace(line))}
		}
		times := map[string]uint64{}
		for _, value := range values {
			if _, known := requests[value]; known {
				times[value]++
			}
		}
		if len(times) == 0 {
			continue
		}
		inRow := slices.Min(slices.Collect(maps.Values(times)))
		for value, n := range times {
			rows[value] += n / inRow
		}
		allMayRepeat := inRow > 1 && len(times) > 1
		linesDiffer := before > 0 && inRow != before
		unclear = unclear || allMayRepeat || linesDiffer
		before = inRow
	}
	return rows, unclear
}
