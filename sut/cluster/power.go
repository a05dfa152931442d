package cluster

import (
	"context"
	"fmt"
)

// CapPowerFail means that a power failure can drop a node's unsynced data. The cluster's Spec must
// enable PowerFS.
const CapPowerFail Capability = "power-failure"

// FileSystem says when a created, renamed or removed name is safe from a power failure. "" means
// Journaled. A pointer to it is the value of a flag.
type FileSystem string

// The file systems that PowerFS can be.
const (
	Journaled FileSystem = "journaled" // after any fsync, as on ext4 and XFS
	POSIX     FileSystem = "posix"     // only after an fsync of its directory
)

// Check refuses unknown names.
func (f FileSystem) Check() error {
	if f != "" && f != Journaled && f != POSIX {
		return fmt.Errorf("the file system is %s or %s, not %q", Journaled, POSIX, string(f))
	}
	return nil
}

// Set implements flag.Value.
func (f *FileSystem) Set(name string) error {
	*f = FileSystem(name)
	return f.Check()
}

func (f FileSystem) String() string { return string(f) }

// Type implements pflag.Value.
func (FileSystem) Type() string { return "name" }

// PowerLoss says how much unsynced data survives a power failure.
type PowerLoss struct {
	Seed        uint64 `json:"seed"`
	KeepPercent int    `json:"keep_percent"` // chance of each unsynced page and entry to survive; 0 drops all
}

// PowerLoser is implemented by nodes whose power can fail (CapPowerFail).
type PowerLoser interface {
	// PowerFail kills the daemon and drops unsynced data. Nothing that the daemon does after the start
	// of the call reaches the disk. It returns when Start may be called, and fails with ErrNotRunning
	// if there is no process.
	PowerFail(ctx context.Context, loss PowerLoss) (Dropped, error)
	// PowerState reads the state of the file system.
	PowerState(ctx context.Context) (PowerState, error)
}

// PowerState is the state of a node's file system.
type PowerState struct {
	Cuts           int    `json:"cuts"` // power failures so far
	Files          int    `json:"files"`
	Bytes          int64  `json:"bytes"`
	PendingPages   int    `json:"pending_pages"` // of 4 KiB, written and not synced
	PendingBytes   int64  `json:"pending_bytes"`
	PendingEntries int    `json:"pending_entries"` // directory operations
	Syncs          uint64 `json:"syncs"`           // since the file system was made
	Written        uint64 `json:"written"`         // bytes, since then

	// Requests counts those of the kernel, such as to look up a name or to write. A simulated disk has none.
	Requests uint64 `json:"requests,omitempty"`
}

// Dropped records what a power failure has dropped. Pages have 4 KiB.
type Dropped struct {
	PowerLoss
	Cut int `json:"cut"` // number of this power failure, from 1

	PendingPages   int   `json:"pending_pages"` // before
	PendingBytes   int64 `json:"pending_bytes"`
	PendingEntries int   `json:"pending_entries"`

	KeptPages      int   `json:"kept_pages"`
	DroppedPages   int   `json:"dropped_pages"`
	DroppedBytes   int64 `json:"dropped_bytes"`
	KeptEntries    int   `json:"kept_entries"`
	DroppedEntries int   `json:"dropped_entries"`
	// LostFiles are files whose directory entry was not synced. LostBytes is their size.
	LostFiles int   `json:"lost_files"`
	LostBytes int64 `json:"lost_bytes"`

	Files   []DroppedFile  `json:"files,omitempty"`
	Entries []DroppedEntry `json:"entries,omitempty"`
}

// DroppedFile is a file that lost data.
type DroppedFile struct {
	Path       string `json:"path"` // below the data directory: the path afterwards, or the former one of a lost file
	Lost       bool   `json:"lost,omitempty"`
	SizeBefore int64  `json:"size_before"`
	SizeAfter  int64  `json:"size_after"`
	// Dropped are the written ranges that were dropped.
	Dropped     []DroppedRange `json:"dropped,omitempty"`
	Torn        bool           `json:"torn,omitempty"`        // only some of the pending pages survived
	Untruncated bool           `json:"untruncated,omitempty"` // a truncation was dropped
}

// DroppedRange is a range in bytes.
type DroppedRange struct {
	Offset int64 `json:"offset"`
	Length int64 `json:"length"`
}

// DroppedEntry is a directory operation that was dropped.
type DroppedEntry struct {
	Op   string `json:"op"` // create, mkdir, symlink, link, unlink, rmdir, rename
	Path string `json:"path"`
	To   string `json:"to,omitempty"` // for a rename
}
