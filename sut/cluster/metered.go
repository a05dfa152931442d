package cluster

import "context"

// Metered is implemented by nodes that can measure what they take from their host. When the host runs out of a
// resource, the harness uses it to tell a runaway server from a crowded machine.
type Metered interface {
	// ProcessUsage measures the daemon. It returns the zero value if the daemon does not run.
	ProcessUsage(ctx context.Context) (ProcessUsage, error)
	// DiskUsage measures all that the daemon has written, including its log.
	DiskUsage(ctx context.Context) (Usage, error)
}

// ProcessUsage is what a daemon's process uses at one moment.
type ProcessUsage struct {
	Memory  int `json:"memory"` // resident bytes
	Threads int `json:"threads"`
}
