//go:build linux || darwin

package machine

import "syscall"

func volumeOf(dir string) volume {
	// Each stream and consumer needs a few files and folders.
	const minInodes = 1000
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return volume{}
	}
	block := uint64(s.Bsize)
	// File systems that allocate inodes on demand, such as Btrfs, report a total of zero.
	return volume{size: s.Blocks * block, free: s.Bavail * block, fewInodes: s.Files > 0 && s.Ffree < minInodes}
}
