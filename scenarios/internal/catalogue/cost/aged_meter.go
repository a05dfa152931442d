package cost

import (
	"context"
	"errors"
	"fmt"
	"path"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file takes the measurements of the scenario "aged-store", which checks that a store with a long history stays
// cheap to keep and to catch up. The cluster holds two datasets: fleet, a heavily overwritten KV bucket, and backlog,
// a stream of unconsumed messages. Each measurement returns named figures, which aged.go checks against budgets.

// Names of the figures of the scenario "aged-store".
const (
	readMB     = "read_mb"     // read by all nodes during idleWindow
	backlogMB  = "backlog_mb"  // size of the backlog's messages
	filesMB    = "files_mb"    // size of the block files of the fleet bucket's largest replica
	liveMB     = "live_mb"     // size of the fleet bucket's messages
	cpuSeconds = "processor_s" // CPU time of a node that catches up
	peakMB     = "peak_mb"     // that node's peak resident memory
)

const (
	megabyte   = 1e6
	blockMB    = 4 << 20 / megabyte // size of one message block of a bucket
	idleWindow = 10 * time.Second
)

var errCannotListFiles = errors.New("cannot measure the store: the backend cannot list a node's files")

// measureIdle measures how much the nodes read without load, and then the sizes of the fleet bucket and the
// backlog.
func (s *agedCluster) measureIdle(ctx context.Context) (figures, error) {
	before, err := s.megabytesRead(ctx)
	if err != nil {
		return nil, err
	}
	await.Sleep(ctx, idleWindow) // if ctx is cancelled, the next call fails
	after, err := s.megabytesRead(ctx)
	if err != nil {
		return nil, err
	}
	files, err := s.largestReplica(ctx, fleet)
	if err != nil {
		return nil, err
	}
	fleetState, err := s.state(ctx, fleet)
	if err != nil {
		return nil, err
	}
	backlogState, err := s.state(ctx, backlog)
	if err != nil {
		return nil, err
	}
	return figures{
		readMB:    after - before,
		backlogMB: float64(backlogState.Bytes) / megabyte,
		filesMB:   files,
		liveMB:    float64(fleetState.Bytes) / megabyte,
	}, nil
}

// measureCatchUp stops a node, writes while it is down and starts it again. It returns the CPU time and peak memory
// that the new process has used by the time the cluster has converged.
func (s *agedCluster) measureCatchUp(ctx context.Context) (figures, error) {
	n := s.Nodes()[1]
	if err := terminate(ctx, n); err != nil {
		return nil, fmt.Errorf("stop %s: %w", n.ID(), err)
	}
	if err := s.writeMissed(ctx); err != nil {
		return nil, err
	}
	if err := n.Start(ctx); err != nil {
		return nil, fmt.Errorf("start %s: %w", n.ID(), err)
	}
	if err := s.converge(ctx, agedTimeout, pollInterval); err != nil {
		return nil, err
	}
	used, err := counters(ctx, n)
	return figures{cpuSeconds: used.Processor.Seconds(), peakMB: float64(used.PeakRSS) / megabyte}, err
}

func terminate(ctx context.Context, n cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, agedTimeout)
	defer cancel()
	if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
		return err
	}
	return n.WaitExit(ctx)
}

func (s *agedCluster) megabytesRead(ctx context.Context) (sum float64, _ error) {
	for _, n := range s.Nodes() {
		used, err := counters(ctx, n)
		if err != nil {
			return 0, err
		}
		sum += float64(used.Read) / megabyte
	}
	return sum, nil
}

// largestReplica returns the total size of a dataset's block files on the node where that size is largest.
func (s *agedCluster) largestReplica(ctx context.Context, d dataset) (megabytes float64, _ error) {
	for _, n := range s.Nodes() {
		disk, ok := n.(cluster.Editable) // the backend gives access to the node's files
		if !ok {
			return 0, errCannotListFiles
		}
		files, err := disk.Files(ctx)
		if err != nil {
			return 0, fmt.Errorf("list the files of %s: %w", n.ID(), err)
		}
		var bytes int64
		for _, f := range files {
			if cluster.PathHas(f.Path, "/streams/"+d.stream+"/msgs/") && path.Ext(f.Path) == ".blk" {
				bytes += f.Size
			}
		}
		megabytes = max(megabytes, float64(bytes)/megabyte)
	}
	return megabytes, nil
}
