//go:build linux || darwin

package machine

import "syscall"

func volumeOf(dir string) volume {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return volume{}
	}
	block := uint64(s.Bsize)
	return volume{size: s.Blocks * block, free: s.Bavail * block, inodes: s.Files, freeInodes: s.Ffree}
}
