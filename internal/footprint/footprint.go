// Package footprint is a method of the fault agent that only the harness calls.
package footprint

import "github.com/unibus/unibus/sut/cluster/agent"

// Read asks for the footprint of a node's daemon.
const Read agent.Method[agent.None, Footprint] = "read-footprint"

// A Footprint is what Linux has counted for a process since its start, in bytes.
type Footprint struct {
	Read       uint64 `json:"read"` // from files and sockets
	PeakMemory uint64 `json:"peak_memory"`
}
