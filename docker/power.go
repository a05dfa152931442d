package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/unibus/unibus/docker/internal/job"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

// A node whose power can fail has its data directory on a FUSE file system. A process on this host
// serves it, and the containers mount it. A container that served its own mount could become
// impossible to kill.
//
//	harness ── host.Disk ──> powerfs ──> /tmp/unibus-powerfs-* ── bind ──> /unibus/data of daemon and agent

// Missing returns what containers cannot do on this host, and why.
func Missing() cluster.Capabilities {
	m := cluster.Capabilities{}
	if why := powerFSUnavailable(); why != "" {
		m[cluster.CapPowerFail], m[cluster.CapDiskFaults] = why, why
	}
	if why := cgroupsUnavailable(); why != "" {
		m[cluster.CapMemory], m[cluster.CapCounts], m[cluster.CapThreads] = why, why, why
	}
	if runtime.GOARCH != "amd64" {
		m[cluster.CapClock] = "clock faults work on amd64 only"
	}
	return m
}

func powerFSUnavailable() string {
	if why := engineIsolationReason(); why != "" {
		return why + ": its containers cannot mount a file system from here"
	}
	if job.Own().ID != "" {
		return "chaos runs in a container: other containers cannot mount a file system from here"
	}
	return cmp.Or(host.Unavailable(), host.Unshared())
}

// startPowerFS starts the node's file system, if the cluster wants one.
func (p *pod) startPowerFS(ctx context.Context) error {
	if !p.c.spec.PowerFS {
		return nil
	}
	dir, err := host.MakeDir("")
	if err != nil {
		return err
	}
	p.Disk, err = host.Start(ctx, host.Options{Binary: p.c.b.opts.PowerFS, Dir: dir, UID: userID,
		GID: userID, Shared: true, FileSystem: p.c.spec.FileSystem, CacheDirs: p.c.spec.CacheDirs})
	if err != nil {
		return errors.Join(err, os.Remove(dir))
	}
	return nil
}

// mountPowerFS mounts it over the volume's data directory.
func (p *pod) mountPowerFS(h *container.HostConfig) {
	if p.Disk != nil {
		h.Mounts = append(h.Mounts, mount.Mount{Type: mount.TypeBind, Source: p.Disk.Dir(), Target: dataDir})
	}
}

// stopPowerFS may be called again. The containers must be gone.
func (p *pod) stopPowerFS() error {
	if p.Disk == nil {
		return nil
	}
	err := p.Disk.Close()
	if gone := os.Remove(p.Disk.Dir()); gone != nil && !errors.Is(gone, os.ErrNotExist) {
		err = errors.Join(err, fmt.Errorf("remove mount point: %w", gone))
	}
	return err
}

// PowerFail implements cluster.PowerLoser. A concurrent Start waits.
func (p *pod) PowerFail(ctx context.Context, loss cluster.PowerLoss) (cluster.Dropped, error) {
	p.starting.Lock()
	defer p.starting.Unlock()
	return p.FailPower(ctx, p, loss)
}
