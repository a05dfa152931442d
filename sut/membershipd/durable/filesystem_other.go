//go:build !linux

package durable

import "runtime"

// FileSystem knows only the file systems of Linux. The simulation's counts as journaled, its default: a
// warning would stand in every finding.
func FileSystem(string) (name string, journaled bool) { return "unknown", runtime.GOOS == "wasip1" }
