//go:build !linux

package agent

// CountersOf returns zero counters, because only Linux is supported.
func CountersOf(int) (Counters, error) { return Counters{}, nil }
