package host

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/unibus/unibus/sut/cluster"
)

// ErrNoDisk means that the node's data is on an ordinary file system.
var ErrNoDisk = errors.New("disk faults and power failures need a cluster with PowerFS enabled in its Spec")

// Faulty implements most of cluster.DiskFaulty and cluster.PowerLoser, for the nodes of all
// backends. Without a Disk its methods fail with ErrNoDisk.
type Faulty struct{ Disk *Disk }

// SetDiskFault implements cluster.DiskFaulty.
func (n Faulty) SetDiskFault(ctx context.Context, f cluster.DiskFault) error {
	if n.Disk == nil {
		return ErrNoDisk
	}
	return n.Disk.call(ctx, Request{Method: MethodSetFault, Fault: f}, nil)
}

// ClearDiskFault implements cluster.DiskFaulty.
func (n Faulty) ClearDiskFault(ctx context.Context, id string) error {
	if n.Disk == nil {
		return ErrNoDisk
	}
	return n.Disk.call(ctx, Request{Method: MethodClearFault, Fault: cluster.DiskFault{ID: id}}, nil)
}

// RenewDiskFaults implements cluster.DiskFaulty.
func (n Faulty) RenewDiskFaults(ctx context.Context) error {
	if n.Disk == nil {
		return ErrNoDisk
	}
	return n.Disk.call(ctx, Request{Method: MethodRenew}, nil)
}

// DiskFaults implements cluster.DiskFaulty.
func (n Faulty) DiskFaults(ctx context.Context) (fs []cluster.DiskFaultState, err error) {
	if n.Disk == nil {
		return nil, ErrNoDisk
	}
	return fs, n.Disk.call(ctx, Request{Method: MethodFaults}, &fs)
}

// PowerState implements cluster.PowerLoser.
func (n Faulty) PowerState(ctx context.Context) (cluster.PowerState, error) {
	if n.Disk == nil {
		return cluster.PowerState{}, ErrNoDisk
	}
	return n.Disk.State(ctx)
}

// FailPower cuts the power of a node, which is the one that embeds n.
func (n Faulty) FailPower(ctx context.Context, node cluster.Node, loss cluster.PowerLoss) (cluster.Dropped, error) {
	if n.Disk == nil {
		return cluster.Dropped{}, ErrNoDisk
	}
	d, err := n.Disk.Cut(ctx, loss, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, killBound)
		defer cancel()
		if err := node.Signal(ctx, syscall.SIGKILL); err != nil {
			return err
		}
		return node.WaitExit(ctx)
	})
	if err != nil {
		return d, fmt.Errorf("cut the power of %s: %w", node.ID(), err)
	}
	return d, nil
}
