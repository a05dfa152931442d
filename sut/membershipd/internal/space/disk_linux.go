package space

import "syscall"

// blockSize is the unit of the counts. Bsize is the best size of a transfer, which is 1 MiB on virtiofs.
func blockSize(s *syscall.Statfs_t) uint64 { return uint64(s.Frsize) }
