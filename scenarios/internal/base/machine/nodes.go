package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file measures what the nodes themselves use. A server that fills the disk or leaks memory causes the same
// shortage as another program would, but then the shortage is a bug of the build.

const (
	meterInterval = time.Second
	meterTimeout  = 10 * time.Second

	// A daemon that exceeds one of these limits is held responsible if the machine runs out of that resource. Under the
	// harness's load, three healthy daemons together use less than either limit.
	maxNodeMemory  = 512 << 20
	maxNodeThreads = 256
)

// nodesUsage has the highest values that were measured during a scenario.
type nodesUsage struct {
	process cluster.ProcessUsage // of one daemon
	disk    cluster.Usage        // of all nodes together; measured only once the disk has been short

	answeredAt int64 // when a node could last be measured
}

// measureNodes measures the nodes once. A node that cannot be measured counts with what it has reported.
func measureNodes(ctx context.Context, nodes []cluster.Metered, withDisk bool, now int64) (u nodesUsage) {
	ctx, cancel := context.WithTimeout(ctx, meterTimeout)
	defer cancel()
	for _, n := range nodes {
		if process, err := n.ProcessUsage(ctx); err == nil {
			u = u.peak(nodesUsage{process: process, answeredAt: now})
		}
		if withDisk { // it lists every file
			disk, _ := n.DiskUsage(ctx)
			u.disk.Bytes += disk.Bytes
			u.disk.Files += disk.Files
		}
	}
	return u
}

// peak returns the higher value of each measurement.
func (u nodesUsage) peak(other nodesUsage) nodesUsage {
	u.process.Memory = max(u.process.Memory, other.process.Memory)
	u.process.Threads = max(u.process.Threads, other.process.Threads)
	u.disk.Bytes = max(u.disk.Bytes, other.disk.Bytes)
	u.disk.Files = max(u.disk.Files, other.disk.Files)
	u.answeredAt = max(u.answeredAt, other.answeredAt)
	return u
}

// NodesLastReached returns when the harness could last measure a node, or 0. A container is measured through its
// engine, so the engine still worked then.
func (t Problems) NodesLastReached() int64 { return t.nodes.answeredAt }

// NodesFilledDisk returns an error if the disk was short, and the nodes had taken more than their share of it.
func (t Problems) NodesFilledDisk() error {
	used, share := t.nodes.disk, t.diskShare
	tooManyBytes := share.Bytes > 0 && used.Bytes > share.Bytes
	tooManyFiles := share.Files > 0 && used.Files > share.Files
	if t.disk.err == nil || !tooManyBytes && !tooManyFiles {
		return nil
	}
	return fmt.Errorf("the nodes have filled the disk with %d MiB in %d files", used.Bytes>>20, used.Files)
}
