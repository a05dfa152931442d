package backend

import (
	"context"
	"math"
)

// Estimates of the memory that a container engine needs.
const (
	memoryPerCluster = 384 << 20 // three daemons under load, with their agents and pause containers
	memoryForEngine  = 512 << 20 // the engine itself, and the kernel of its virtual machine
)

// Size is the hardware of the machine that runs a backend's nodes. That machine can be much smaller than this
// host, as a container engine's virtual machine on a Mac is. A field is 0 if it is unknown.
type Size struct {
	CPUs   int
	Memory int64 // bytes
}

// Size returns the size of the machine that runs b's nodes, or the zero Size if they run directly on this host.
func (b Backend) Size(ctx context.Context) (s Size) {
	if b.size != nil {
		s.CPUs, s.Memory = b.size(ctx)
	}
	return s
}

// Clusters returns how many clusters fit if each CPU carries perCPU of them. It is at least 1, and
// [math.MaxInt] if the size is unknown.
func (s Size) Clusters(perCPU int) int {
	limit := math.MaxInt
	if s.CPUs > 0 {
		limit = perCPU * s.CPUs
	}
	if s.Memory > 0 {
		limit = min(limit, int((s.Memory-memoryForEngine)/memoryPerCluster))
	}
	return max(limit, 1)
}
