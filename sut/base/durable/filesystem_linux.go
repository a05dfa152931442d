package durable

import (
	"cmp"
	"fmt"

	"golang.org/x/sys/unix"
)

const zfsMagic = 0x2fc12fc1

// FileSystem returns the name of the file system that holds dir. The journaled result is true for ext4 and XFS. They
// record all directory changes in one ordered journal, so syncing a new file also persists its name and its parent
// directories.
func FileSystem(dir string) (name string, journaled bool) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return "unknown", false
	}
	magic := uint32(s.Type) //nolint:gosec // it has 32 bits, whatever its type
	name = map[uint32]string{
		unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "xfs", unix.BTRFS_SUPER_MAGIC: "btrfs", zfsMagic: "zfs",
		unix.F2FS_SUPER_MAGIC: "f2fs", unix.NFS_SUPER_MAGIC: "nfs", unix.CEPH_SUPER_MAGIC: "ceph",
		unix.FUSE_SUPER_MAGIC: "fuse", unix.OVERLAYFS_SUPER_MAGIC: "overlay", unix.TMPFS_MAGIC: "tmpfs",
	}[magic]
	return cmp.Or(name, fmt.Sprintf("type %#x", magic)), magic == unix.EXT4_SUPER_MAGIC || magic == unix.XFS_SUPER_MAGIC
}
