package cluster

import (
	"context"
	"strings"
	"time"
)

// CapDiskFaults means that the disk under a running daemon can misbehave. The cluster's Spec must
// enable PowerFS.
const CapDiskFaults Capability = "disk-faults"

// DiskLease is how long a disk fault lasts without RenewDiskFaults.
const DiskLease = 4 * time.Second

// DiskFaultKind is a way in which a disk misbehaves.
type DiskFaultKind string

// Ways in which a disk can misbehave.
const (
	// DiskFull fails writes with ENOSPC when the free pages of 4 KiB are used up, after a short
	// write of what still fits. Space that is freed meanwhile is taken at once.
	DiskFull DiskFaultKind = "full"
	// DiskSyncError fails fsync and synchronous writes with EIO. As on Linux, the affected pages
	// count as clean: they can be read until the power fails, and a later fsync does not write
	// them.
	DiskSyncError  DiskFaultKind = "sync-error"
	DiskWriteError DiskFaultKind = "write-error" // EIO
	DiskReadError  DiskFaultKind = "read-error"  // EIO
	DiskSlowSync   DiskFaultKind = "slow-sync"   // delays fsync and synchronous writes
	DiskSlowRead   DiskFaultKind = "slow-read"
	// DiskLyingSync reports success for fsync and makes nothing durable.
	DiskLyingSync DiskFaultKind = "lying-sync"
	// DiskCrash is a trap. The Nth change to a matching file does not happen, and the disk stands
	// still until the fault ends. The caller then ends the daemon; a simulated machine does so by
	// itself.
	DiskCrash DiskFaultKind = "crash"
)

// DiskFault makes a node's disk misbehave.
type DiskFault struct {
	ID   string        `json:"id"` // replaces the fault with the same ID
	Kind DiskFaultKind `json:"kind"`
	// Under limits the fault to the files below a directory of the data directory, with slashes. ""
	// means all files and directories. DiskFull always affects the whole disk.
	Under    string  `json:"under,omitempty"`
	DelayMS  float64 `json:"delay_ms,omitempty"`  // for DiskSlowSync and DiskSlowRead
	JitterMS float64 `json:"jitter_ms,omitempty"` // evenly distributed
	// PerMille is how many operations per thousand are hit, at random by Seed; 0 means all.
	PerMille  int    `json:"per_mille,omitempty"`
	Seed      uint64 `json:"seed,omitempty"`
	FreeBytes int64  `json:"free_bytes,omitempty"` // for DiskFull: free space at the start, in whole pages

	// These are for DiskCrash.
	File        string `json:"file,omitempty"` // a pattern for [PathHas]
	Nth         int    `json:"nth,omitempty"`  // counts writes, syncs, truncations and changes of names, from 1
	PowerOff    bool   `json:"power_off,omitempty"`
	KeepPercent int    `json:"keep_percent,omitempty"` // see [PowerLoss]
}

// PathHas reports whether a path below the data directory contains a pattern. A star stands for any
// text. The path counts as beginning with a slash.
func PathHas(path, pattern string) bool {
	rest, found := "/"+path, true
	for part := range strings.SplitSeq(pattern, "*") {
		if _, rest, found = strings.Cut(rest, part); !found {
			break
		}
	}
	return found
}

// DiskFaultState is the state of a fault. It counts all operations since the fault was set.
type DiskFaultState struct {
	DiskFault
	Remaining float64 `json:"remaining"` // seconds of lease left
	Seen      uint64  `json:"seen"`      // operations that could have been hit
	Hit       uint64  `json:"hit"`       // failed, delayed or falsely reported
	Bytes     uint64  `json:"bytes"`     // refused, not read, or not made durable
}

// DiskProbe is the result of writing, syncing and reading a small file in a node's data directory.
// An error is the name of an errno, such as "EIO".
type DiskProbe struct {
	WriteError string  `json:"write_error,omitempty"`
	SyncError  string  `json:"sync_error,omitempty"`
	ReadError  string  `json:"read_error,omitempty"`
	WriteMS    float64 `json:"write_ms"`
	SyncMS     float64 `json:"sync_ms"`
	ReadMS     float64 `json:"read_ms"`
}

// DiskFaulty is implemented by nodes whose disk can misbehave (CapDiskFaults).
type DiskFaulty interface {
	// SetDiskFault begins a fault, or replaces the one with the same ID. It ends DiskLease after
	// the last renewal.
	SetDiskFault(ctx context.Context, f DiskFault) error
	// ClearDiskFault ends a fault, if it is there. Delayed operations continue at once.
	ClearDiskFault(ctx context.Context, id string) error
	// RenewDiskFaults renews the leases of all faults in force.
	RenewDiskFaults(ctx context.Context) error
	// DiskFaults lists the faults in force.
	DiskFaults(ctx context.Context) ([]DiskFaultState, error)
	// ProbeDisk writes, syncs and reads a file of 4 KiB in a directory below the data directory.
	// The daemon may run.
	ProbeDisk(ctx context.Context, under string) (DiskProbe, error)
}
