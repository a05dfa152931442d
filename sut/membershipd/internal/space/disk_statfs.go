//go:build linux || darwin

package space

import "syscall"

// Measure returns the size and free space of the file system that holds dir, or an unknown Volume on failure.
func Measure(dir string) Volume {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return Volume{}
	}
	return volumeOf(&s)
}

// volumeOf leaves the blocks that are reserved for root out of both the size and the free space.
func volumeOf(s *syscall.Statfs_t) Volume {
	block := blockSize(s)
	return Volume{Size: int64((s.Blocks - s.Bfree + s.Bavail) * block), Free: int64(s.Bavail * block)}
}
