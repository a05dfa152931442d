//go:build linux || darwin

package space

import "syscall"

// Measure returns the file system of a directory.
func Measure(dir string) Volume {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return Volume{}
	}
	block := uint64(s.Bsize)
	return Volume{Size: int64((s.Blocks - s.Bfree + s.Bavail) * block), Free: int64(s.Bavail * block)}
}
