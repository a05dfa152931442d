package process

import (
	"context"
	"errors"
	"os"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/datadir"
)

var _ cluster.Metered = (*node)(nil)

// ProcessUsage implements [cluster.Metered].
func (n *node) ProcessUsage(context.Context) (cluster.ProcessUsage, error) {
	n.mu.Lock()
	last := n.last
	n.mu.Unlock()
	if !last.running() {
		return cluster.ProcessUsage{}, nil
	}
	return processUsage(last.cmd.Process.Pid)
}

// DiskUsage implements [cluster.Metered]. The node's directory is also the daemon's working and temporary directory.
func (n *node) DiskUsage(context.Context) (cluster.Usage, error) {
	root, err := os.OpenRoot(n.dir)
	if err != nil {
		return cluster.Usage{}, err
	}
	usage, err := datadir.Usage(root)
	return usage, errors.Join(err, root.Close())
}
