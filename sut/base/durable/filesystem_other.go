//go:build !linux

package durable

import "runtime"

// FileSystem returns "unknown", because file systems are only identified on Linux. In the simulation (wasip1), it
// reports a journaled file system, which is the simulation's default. Otherwise every simulated run would log a
// warning.
func FileSystem(string) (name string, journaled bool) { return "unknown", runtime.GOOS == "wasip1" }
