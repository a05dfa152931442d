//go:build !linux

package agent

// CountersOf counts nothing here.
func CountersOf(int) (Counters, error) { return Counters{}, nil }
