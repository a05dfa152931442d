package space

import (
	"syscall"
	"testing"
)

func TestVolumeIgnoresTheTransferSize(t *testing.T) {
	t.Parallel()
	virtiofs := syscall.Statfs_t{Blocks: 1 << 18, Bfree: 2048, Bavail: 2048, Bsize: 1 << 20, Frsize: 4096}
	if got, want := volumeOf(&virtiofs), (Volume{Size: 1 << 30, Free: 8 << 20}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
