package cost

import (
	"context"
	"errors"
	"fmt"
	"path"
	"syscall"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// The figures of an aged store.
const (
	readMB     = "read_mb" // by all nodes during restFor
	backlogMB  = "backlog_mb"
	filesMB    = "files_mb" // the blocks of the fleet's largest replica
	liveMB     = "live_mb"  // its messages
	processorS = "processor_s"
	peakMB     = "peak_mb"
)

const (
	megabyte = 1e6
	blockMB  = 4 << 20 / megabyte // of a bucket
	restFor  = 10 * time.Second
)

var errNotCounted = errors.New("the backend cannot count what a node uses")

// rest measures what the nodes read without clients, and the files that they have afterwards.
func (s *agedSite) rest(ctx context.Context) (figures, error) {
	before, errBefore := s.megabytesRead(ctx)
	await.Sleep(ctx, restFor) // the next look fails if ctx has ended
	after, errAfter := s.megabytesRead(ctx)
	files, errFiles := s.largestReplica(ctx, fleet)
	live, errLive := s.state(ctx, fleet)
	waiting, errWaiting := s.state(ctx, backlog)
	return figures{
		readMB: after - before, backlogMB: float64(waiting.Bytes) / megabyte,
		filesMB: files, liveMB: float64(live.Bytes) / megabyte,
	}, errors.Join(errBefore, errAfter, errFiles, errLive, errWaiting)
}

// restart lets a node miss writes. It measures the new process until the cluster has converged.
func (s *agedSite) restart(ctx context.Context) (figures, error) {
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
	if err := s.converge(ctx, agedTimeout, lookEvery); err != nil {
		return nil, err
	}
	used, err := counters(ctx, n)
	return figures{processorS: used.Processor.Seconds(), peakMB: float64(used.PeakRSS) / megabyte}, err
}

func terminate(ctx context.Context, n cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, agedTimeout)
	defer cancel()
	if err := n.Signal(ctx, syscall.SIGTERM); err != nil {
		return err
	}
	return n.WaitExit(ctx)
}

func (s *agedSite) megabytesRead(ctx context.Context) (sum float64, _ error) {
	for _, n := range s.Nodes() {
		used, err := counters(ctx, n)
		if err != nil {
			return 0, err
		}
		sum += float64(used.Read) / megabyte
	}
	return sum, nil
}

func (s *agedSite) largestReplica(ctx context.Context, d dataset) (megabytes float64, _ error) {
	for _, n := range s.Nodes() {
		disk, ok := n.(cluster.Editable)
		if !ok {
			return 0, errNotCounted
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
