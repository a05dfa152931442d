package faults

import (
	"context"
	"fmt"
	"hash/fnv"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// diskFault makes the file system under a running daemon misbehave. The file system ends the fault
// when its lease runs out. The probe writes, syncs and reads a file through the victim's own mount.
type diskFault struct {
	target
	want  cluster.DiskFault // without an ID
	lease lease

	restart bool // healing restarts the daemons
	mu      sync.Mutex
	due     map[cluster.NodeID]bool // daemons that are still to be restarted
}

// DiskFull fills the disk: writes fail with ENOSPC, and freed space is taken at once.
func DiskFull() Constructor {
	return diskConstructor("disk-full", cluster.DiskFault{Kind: cluster.DiskFull})
}

// FsyncError fails fsync with EIO. As on Linux, the affected pages are never written.
func FsyncError() Constructor {
	return diskConstructor("fsync-error", cluster.DiskFault{Kind: cluster.DiskSyncError})
}

// WriteError fails writes with EIO.
func WriteError() Constructor {
	return diskConstructor("write-error", cluster.DiskFault{Kind: cluster.DiskWriteError})
}

// ReadError fails reads with EIO.
func ReadError() Constructor {
	return diskConstructor("read-error", cluster.DiskFault{Kind: cluster.DiskReadError})
}

// LyingFsync reports success for each fsync and makes nothing durable.
func LyingFsync() Constructor {
	return diskConstructor("lying-fsync", cluster.DiskFault{Kind: cluster.DiskLyingSync})
}

// SlowFsync delays each fsync and each synchronous write by delay +- jitter.
func SlowFsync(delay, jitter time.Duration, seed uint64) Constructor {
	return slowDisk("slow-fsync", cluster.DiskSlowSync, delay, jitter, seed)
}

// SlowRead delays each read by delay +- jitter.
func SlowRead(delay, jitter time.Duration, seed uint64) Constructor {
	return slowDisk("slow-read", cluster.DiskSlowRead, delay, jitter, seed)
}

func slowDisk(name string, kind cluster.DiskFaultKind, delay, jitter time.Duration, seed uint64) Constructor {
	if delay != DefaultDelay || jitter != DefaultJitter {
		name = fmt.Sprintf("%s(%v+-%v)", name, delay, jitter)
	}
	return diskConstructor(name,
		cluster.DiskFault{Kind: kind, DelayMS: agent.MS(delay), JitterMS: agent.MS(jitter), Seed: seed})
}

func diskConstructor(name string, want cluster.DiskFault) Constructor {
	return func(victims ...cluster.NodeID) Fault { return &diskFault{target: newTarget(name, victims), want: want} }
}

// Needs lists the capabilities that a backend must have.
func (f *diskFault) Needs() []cluster.Capability { return []cluster.Capability{cluster.CapDiskFaults} }

// on returns the fault for one victim. Each has its own seed, so that their disks fail at different
// times.
func (f *diskFault) on(id cluster.NodeID) cluster.DiskFault {
	want := f.want
	want.ID, want.Seed = f.Name(), seedOf(id, f.want.Seed)
	return want
}

func seedOf(id cluster.NodeID, seed uint64) uint64 {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%s/%d", id, seed) // a hash never fails
	return h.Sum64()
}

func diskOf(n cluster.Node) (cluster.DiskFaulty, error) {
	d, ok := n.(cluster.DiskFaulty)
	if !ok {
		return nil, fmt.Errorf("inject disk fault on %s: %w", n.ID(), ErrUnsupported)
	}
	return d, nil
}

// Inject sets the fault on all victims at once and keeps the lease.
func (f *diskFault) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	disks, err := collect(victims, diskOf)
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.due = map[cluster.NodeID]bool{}
	for _, id := range f.victims {
		f.due[id] = f.restart
	}
	f.mu.Unlock()
	err = forEach(victims, func(n cluster.Node) error {
		return nodeError(n.ID(), f.fault, disks[n.ID()].SetDiskFault(ctx, f.on(n.ID())))
	})
	if err != nil {
		return err
	}
	f.lease.keepDisks(ctx, victims, disks)
	return nil
}

// Heal ends the fault. Delayed operations continue at once.
func (f *diskFault) Heal(ctx context.Context, c cluster.Cluster) error {
	f.lease.end()
	victims, err := f.nodes(c)
	if err != nil {
		return err
	}
	return forEach(victims, func(n cluster.Node) error {
		d, err := diskOf(n)
		if err != nil {
			return err
		}
		if err = d.ClearDiskFault(ctx, f.Name()); err == nil {
			err = f.restartOnce(ctx, n)
		}
		return nodeError(n.ID(), "heal "+f.fault+" of", err)
	})
}

func (f *diskFault) restartOnce(ctx context.Context, n cluster.Node) error {
	f.mu.Lock()
	due := f.due[n.ID()]
	f.mu.Unlock()
	if !due {
		return nil
	}
	now, err := n.State(ctx)
	if err == nil {
		err = startAgain(ctx, n, now, now)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.due[n.ID()] = err != nil
	return err
}

// InForce probes each victim's disk.
func (f *diskFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.observe(ctx, c, f.probe)
}

// diskFaultState finds a fault among those that a file system has in force.
func diskFaultState(ctx context.Context, id cluster.NodeID, d cluster.DiskFaulty,
	fault string) (own cluster.DiskFaultState, ok bool, err error) {
	all, err := d.DiskFaults(ctx)
	for _, s := range all {
		if s.ID == fault {
			own, ok = s, true
		}
	}
	return own, ok, nodeError(id, "read disk faults of", err)
}

func (f *diskFault) probe(ctx context.Context, n cluster.Node) (finding, error) {
	d, err := diskOf(n)
	if err != nil {
		return finding{}, err
	}
	before, was, err := diskFaultState(ctx, n.ID(), d, f.Name())
	if err != nil {
		return finding{}, err
	}
	p, err := d.ProbeDisk(ctx, f.want.Under)
	if err != nil {
		return finding{}, nodeError(n.ID(), "probe the disk of", err)
	}
	after, is, err := diskFaultState(ctx, n.ID(), d, f.Name())
	if err != nil {
		return finding{}, err
	}
	fd := finding{figures: diskFigures(p)}
	fd.figures["hit"], fd.figures["seen"] = float64(after.Hit), float64(after.Seen)
	fd.figures["bytes"], fd.figures["lease_seconds"] = float64(after.Bytes), after.Remaining
	fd.detail = fmt.Sprintf("%s; the fault hit %d of %d operations", describeProbe(p), after.Hit, after.Seen)
	switch {
	case was && is && after.Hit > before.Hit && f.shownBy(p):
		fd.presence = full
	case was && is && after.Seen > before.Seen && (f.want.FreeBytes > 0 || f.want.PerMille > 0 && after.Hit > 0):
		fd.presence = full // such a fault lets some operations pass, so it may have spared the probe
	case was || is:
		fd.presence = partial
	}
	return fd, nil
}

// shownBy reports whether the probe met the fault. A lying fsync looks like a good one: there the
// count of the file system, which has grown by the probe's own fsync, is the proof.
func (f *diskFault) shownBy(p cluster.DiskProbe) bool {
	const eio = "EIO"
	least := f.want.DelayMS - f.want.JitterMS
	switch f.want.Kind {
	case cluster.DiskFull:
		return p.WriteError == "ENOSPC"
	case cluster.DiskSyncError:
		return p.SyncError == eio
	case cluster.DiskWriteError:
		return p.WriteError == eio
	case cluster.DiskReadError:
		return p.ReadError == eio
	case cluster.DiskSlowSync:
		return p.SyncError == "" && p.SyncMS >= least
	case cluster.DiskSlowRead:
		return p.ReadError == "" && p.ReadMS >= least
	case cluster.DiskLyingSync:
		return p.SyncError == ""
	}
	return false
}

func diskFigures(p cluster.DiskProbe) map[string]float64 {
	return map[string]float64{
		"write_ms": p.WriteMS, "sync_ms": p.SyncMS, "read_ms": p.ReadMS,
		"write_failed": oneIf(p.WriteError != ""), "sync_failed": oneIf(p.SyncError != ""),
		"read_failed": oneIf(p.ReadError != ""),
	}
}

func describeProbe(p cluster.DiskProbe) string {
	part := func(operation, err string, took float64) string {
		if err == "" {
			err = "ok"
		}
		return fmt.Sprintf("%s %s in %.1f ms", operation, err, took)
	}
	return part("write", p.WriteError, p.WriteMS) + ", " + part("fsync", p.SyncError, p.SyncMS) + ", " +
		part("read", p.ReadError, p.ReadMS)
}

// ProbeOthers probes the disks of the other nodes. Errors of a disk without any fault count too.
func (f *diskFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return observeOthers(f.others(c, exclude), func(n cluster.Node) (finding, error) {
		d, err := diskOf(n)
		if err != nil {
			return finding{}, err
		}
		all, err := d.DiskFaults(ctx)
		if err != nil {
			return finding{}, nodeError(n.ID(), "read disk faults of", err)
		}
		_, own, err := diskFaultState(ctx, n.ID(), d, f.Name())
		if err != nil {
			return finding{}, err
		}
		p, err := d.ProbeDisk(ctx, "")
		fd := finding{detail: describeProbe(p), figures: diskFigures(p)}
		if own || len(all) == 0 && p.WriteError+p.SyncError+p.ReadError != "" {
			fd.presence = full
		}
		return fd, nodeError(n.ID(), "probe the disk of", err)
	})
}
