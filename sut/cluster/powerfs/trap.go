package powerfs

import (
	"path"

	"github.com/unibus/unibus/sut/cluster"
)

// This file implements cluster.DiskCrash faults. Such a fault is a trap: it counts the changes to matching files,
// and triggers just before the Nth, so that a crash can be placed at an exact point in a sequence of writes.

// Trap counts a change that is about to be made to a file. If the change triggers a cluster.DiskCrash fault, Trap
// returns the fault and true, and the caller must not make the change.
func (fs *FS) Trap(file string) (_ cluster.DiskFault, sprung bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.trap(func() string { return file })
}

// TrapAt is like [FS.Trap] for the inode ino or, if name is not empty, for that entry of the directory ino. The
// caller learns from [FS.Stalled] whether a fault was triggered.
func (fs *FS) TrapAt(ino uint64, name string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.trap(func() string {
		if n := fs.nodes[ino]; n != nil && n.parent != nil { // label is its name in the parent
			return path.Join(n.parent.path(n.label), name)
		}
		return name
	})
}

// trap implements Trap. It calls file only if a crash fault is active, so that the path is not built for every write.
// fs.mu must be held.
func (fs *FS) trap(file func() string) (_ cluster.DiskFault, sprung bool) {
	for _, f := range fs.faults {
		// Skip a fault that has triggered already (hit), is not active, or is for other files.
		if f.Kind != cluster.DiskCrash || f.hit > 0 || !fs.inForce(f) || !cluster.PathHas(file(), f.File) {
			continue
		}
		f.seen++ // matching changes so far
		if f.seen == uint64(f.Nth) {
			f.hit++
			return f.DiskFault, true
		}
	}
	return cluster.DiskFault{}, false
}

// Stalled returns nil unless a cluster.DiskCrash fault has been triggered. Otherwise it returns a channel that is
// closed when the fault ends, and all file system operations must wait until then.
func (fs *FS) Stalled() <-chan struct{} {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.faults {
		if f.Kind == cluster.DiskCrash && f.hit > 0 {
			return f.ended
		}
	}
	return nil
}
