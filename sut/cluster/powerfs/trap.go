package powerfs

import (
	"path"

	"github.com/unibus/unibus/sut/cluster"
)

// Trap counts a change to a file that is about to happen. It returns the fault of the kind
// cluster.DiskCrash that the change springs. The change must then not happen.
func (fs *FS) Trap(file string) (_ cluster.DiskFault, sprung bool) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.trap(func() string { return file })
}

// TrapAt is Trap for an inode, or for a name in that directory. See [FS.Stalled].
func (fs *FS) TrapAt(ino uint64, name string) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.trap(func() string {
		if n := fs.nodes[ino]; n != nil && n.parent != nil {
			return path.Join(n.parent.path(n.label), name)
		}
		return name
	})
}

func (fs *FS) trap(file func() string) (_ cluster.DiskFault, sprung bool) {
	for _, f := range fs.faults {
		if f.Kind != cluster.DiskCrash || f.hit > 0 || !fs.inForce(f) || !cluster.PathHas(file(), f.File) {
			continue
		}
		if f.seen++; f.seen == uint64(f.Nth) {
			f.hit++
			return f.DiskFault, true
		}
	}
	return cluster.DiskFault{}, false
}

// Stalled returns nil unless a trap has sprung. All operations must then wait until the channel is
// closed, which is when the fault ends.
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
