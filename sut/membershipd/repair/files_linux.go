package repair

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// unchangedSince goes by the time of the inode, which no program can set back.
func unchangedSince(path string, t time.Time) bool {
	var s unix.Stat_t
	return unix.Stat(path, &s) == nil && time.Unix(s.Ctim.Unix()).Before(t)
}

// evict drops a file from the page cache, as far as it is on the disk.
func evict(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) } // only advice
