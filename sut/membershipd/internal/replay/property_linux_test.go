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
	// The seeds 6, 10 and 20 need a synced mark. Seed 15 needs the compaction of a block that follows an adopted one.
	checkAgainstModel(t, func(t *testing.T) disk { return mountVolatile(t, emptyDisk()) }, 6, 10, 15, 20)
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
