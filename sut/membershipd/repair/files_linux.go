package repair

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// unchangedSince reports whether a file was last changed before t. It uses the ctime, which programs cannot set back
// as they can the mtime.
func unchangedSince(path string, t time.Time) bool {
	var s unix.Stat_t
	return unix.Stat(path, &s) == nil && time.Unix(s.Ctim.Unix()).Before(t)
}

// evict drops a file's clean pages from the page cache, so that the next read comes from the disk.
func evict(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) } // only advice
