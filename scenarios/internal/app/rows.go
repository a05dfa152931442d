package app

import (
	"bytes"
	"maps"
	"slices"
)

// countRows counts the rows (effects) per request in a verify command's output. find extracts the
// unique values from a line, and only the keys of requests are counted.
//
// A value that appears twice on a line is not necessarily a duplicate: one row may contain it both
// as its key and in its body. But a line may also hold many rows, as a JSON array does. So the
// lowest count of any value on a line is taken as the number of occurrences per row. "a a b" is two
// rows for a and one for b, while "a a" is one row.
//
// unclear is set if that guess may have hidden a duplicate: all of several values on a line repeat,
// or lines differ in their occurrences per row. The counts are then lower bounds.
func countRows(output []byte, find func([]byte) []string,
	requests map[string]bool) (rows map[string]uint64, unclear bool) {
	rows = map[string]uint64{}
	var prevPerRow uint64
	for line := range bytes.Lines(output) {
		values := find(line)
		if len(values) == 0 { // a program that reports its own IDs: try the whole line
			values = []string{string(bytes.TrimSpace(line))}
		}
		occurrences := map[string]uint64{}
		for _, value := range values {
			if _, known := requests[value]; known {
				occurrences[value]++
			}
		}
		if len(occurrences) == 0 {
			continue
		}
		perRow := slices.Min(slices.Collect(maps.Values(occurrences)))
		for value, n := range occurrences {
			rows[value] += n / perRow
		}
		allMayRepeat := perRow > 1 && len(occurrences) > 1
		linesDiffer := prevPerRow > 0 && perRow != prevPerRow
		unclear = unclear || allMayRepeat || linesDiffer
		prevPerRow = perRow
	}
	return rows, unclear
}
