//go:build long

package replay_test

import (
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
)

// TestRemovedMessagesStayRemovedAfterPowerFailures is TestRemovedMessagesStayRemoved on a disk that loses writes
// which were not synced.
func TestRemovedMessagesStayRemovedAfterPowerFailures(t *testing.T) {
	t.Parallel()
	checkAgainstModel(t, func(t *testing.T) disk { return mountVolatile(t, emptyDisk()) })
}

// A volatileDisk loses all, half or none of its unsynced writes in a crash.
type volatileDisk struct {
	files      *powerfs.FS
	mountPoint string
}

func mountVolatile(t *testing.T, files *powerfs.FS) disk {
	return volatileDisk{files: files, mountPoint: mount(t, files)}
}

func (d volatileDisk) dir() string { return d.mountPoint }

func (d volatileDisk) crash(t *testing.T, seed uint64) disk {
	failed := d.files.Clone(time.Now)
	failed.PowerFail(cluster.PowerLoss{Seed: seed, KeepPercent: int(seed%3) * 50})
	return mountVolatile(t, failed)
}
