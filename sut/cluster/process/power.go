package process

import (
	"context"
	"fmt"
	"os"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

var _ cluster.PowerLoser = (*node)(nil)

// mountDisks mounts the file systems of all nodes.
func (c *processes) mountDisks(ctx context.Context) error {
	for _, n := range c.nodes {
		if err := n.mountDisk(ctx); err != nil {
			return fmt.Errorf("prepare %s: %w", n.id, err)
		}
	}
	return nil
}

// mountDisk mounts a file system that can fail over the data directory, if the cluster wants one.
func (n *node) mountDisk(ctx context.Context) (err error) {
	if !n.cluster.spec.PowerFS {
		return nil
	}
	n.Disk, err = host.Start(ctx, host.Options{Binary: n.cluster.backend.opts.PowerFS, Dir: n.dataDir(),
		UID: os.Getuid(), GID: os.Getgid(), FileSystem: n.cluster.spec.FileSystem,
		CacheDirs: n.cluster.spec.CacheDirs})
	return err
}

// removeDisk may be called again. The daemon must be gone.
func (n *node) removeDisk() error {
	if n.Disk == nil {
		return nil
	}
	return n.Disk.Close()
}

// PowerFail implements cluster.PowerLoser.
func (n *node) PowerFail(ctx context.Context, loss cluster.PowerLoss) (cluster.Dropped, error) {
	return n.FailPower(ctx, n, loss)
}
