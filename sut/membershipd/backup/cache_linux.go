package backup

import (
	"os"

	"golang.org/x/sys/unix"
)

// uncache frees the page cache of a file's first bytes, so that a backup does not displace the data
// of a node on the same host.
func uncache(f *os.File, bytes int64) {
	_ = unix.Fadvise(int(f.Fd()), 0, bytes, unix.FADV_DONTNEED) // only advice
}
