package space

import "syscall"

// blockSize returns the unit of the block counts, which is Frsize. Bsize is only the preferred transfer size, and is 1
// MiB on virtiofs.
func blockSize(s *syscall.Statfs_t) uint64 { return uint64(s.Frsize) }
