package backup

import (
	"os"

	"golang.org/x/sys/unix"
)

// dropPageCache evicts the first bytes of f from the page cache, so that a backup does not displace
// the cached data of a node on the same host.
func dropPageCache(f *os.File, bytes int64) {
	_ = unix.Fadvise(int(f.Fd()), 0, bytes, unix.FADV_DONTNEED) // only advice
}
