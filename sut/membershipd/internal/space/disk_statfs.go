//go:build linux || darwin

package space

import "syscall"

// Measure returns the file system of a directory.
func Measure(dir string) Volume {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return Volume{}
	}
	return volumeOf(&s)
}

func volumeOf(s *syscall.Statfs_t) Volume {
	block := blockSize(s)
	return Volume{Size: int64((s.Blocks - s.Bfree + s.Bavail) * block), Free: int64(s.Bavail * block)}
}
