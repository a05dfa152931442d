//go:build linux || darwin

package monitor

import "syscall"

// diskSpace returns the used and the available bytes of a directory's file system; 0, 0 if unknown.
func diskSpace(dir string) (used, free int64) {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return 0, 0
	}
	block := uint64(s.Bsize)
	return int64((s.Blocks - s.Bfree) * block), int64(s.Bavail * block)
}
