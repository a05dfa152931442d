//go:build long

package replay_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/cluster/powerfs/fusemount"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// The store syncs periodically, so the clean-up must make all its own syncs. It begins with a current index. In a
// bucket, a key of the first block then gets a value that is not synced. Another stream evicts a message without
// a tombstone.
func TestPowerFailsAtEachWriteOfACleanup(t *testing.T) {
	t.Parallel()
	for name, x := range agings {
		t.Run(name, func(t *testing.T) {
			disk := emptyDisk()
			disk.SetFileSystem(cluster.POSIX)
			dir := mount(t, disk)
			srv, a := x.open(t, dir)
			x.fill(a)
			must(t, a.keeper.Checkpoint(a.replica))
			a.awaitCompression()
			must(t, writeIndex(reflect.ValueOf(a.StreamStore).UnsafePointer()))
			must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { return durable.SyncDir(path) }))
			allowed := []string{a.contents()}
			if a.replica.Config().MaxMsgsPer > 0 {
				a.put("rests200")
			} else {
				opened, err := seam.FindOpened(srv, "$G", "S")
				must(t, err)
				must(t, opened.SetLimits(int64(a.State().Msgs-1), a.replica.Config().MaxBytes, 0))
			}
			allowed = append(allowed, a.contents())

			moments := beforeEachWrite(t, disk, a.clean)
			if !a.withinBound() {
				t.Error("the files are too large")
			}
			t.Logf("%d writes", len(moments)-1)
			for i, moment := range moments {
				for _, keep := range []int{0, 50, 100} {
					failed := moment.Clone(time.Now)
					failed.PowerFail(cluster.PowerLoss{Seed: uint64(i), KeepPercent: keep})
					if got := x.recovered(t, failed); !slices.Contains(allowed, got) {
						t.Fatalf("write %d, %d%% kept: a start finds %.300s, want one of %q", i, keep, got, allowed)
					}
				}
			}
		})
	}
}

//go:linkname writeIndex github.com/nats-io/nats-server/v2/server.(*fileStore).forceWriteFullState
func writeIndex(store unsafe.Pointer) error

func (a *aged) contents() string { return fmt.Sprint(sequences(a), " up to ", a.State().LastSeq) }

// recovered returns the damage or the contents that a start finds on a disk.
func (x aging) recovered(t *testing.T, disk *powerfs.FS) string {
	dir := t.TempDir()
	copyDisk(t, disk, powerfs.RootIno, dir)
	streams, err := store.Keys{Key: x.key}.Streams(dir)
	must(t, err)
	audited, err := streams[0].Audit(t.Context())
	must(t, err)
	if len(audited.Damaged) > 0 && !audited.TornWrite() {
		return fmt.Sprint(audited.Damaged)
	}
	srv, a := x.open(t, dir)
	defer srv.Shutdown()
	return a.contents()
}

func emptyDisk() *powerfs.FS {
	return powerfs.New(powerfs.Owner{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}, 0o700)
}

// mount serves a disk in a new directory until the test ends.
func mount(t *testing.T, disk *powerfs.FS) (dir string) {
	dir = t.TempDir()
	mounted, err := fusemount.New(disk, dir, fusemount.Options{})
	if err != nil {
		t.Skip("needs FUSE:", err)
	}
	t.Cleanup(func() { must(t, mounted.Close()) })
	return dir
}

// beforeEachWrite returns copies of a disk from before each change or sync that work makes, and from its end.
func beforeEachWrite(t *testing.T, disk *powerfs.FS, work func() error) (moments []*powerfs.FS) {
	trap, done := cluster.DiskFault{ID: "next", Kind: cluster.DiskCrash, Nth: 1}, make(chan error, 1)
	must(t, disk.SetFault(trap, servertest.WaitTimeout))
	defer disk.ClearFault(trap.ID)
	go func() { done <- work() }()
	for ended := false; !ended; {
		servertest.WaitUntil(t, "the work writes or ends", func() bool {
			ended = len(done) > 0
			return ended || disk.Stalled() != nil
		})
		moments = append(moments, disk.Clone(time.Now))
		must(t, disk.SetFault(trap, servertest.WaitTimeout)) // the write goes ahead
	}
	must(t, <-done)
	return moments
}

func copyDisk(t *testing.T, disk *powerfs.FS, ino uint64, to string) {
	entries, err := disk.ReadDir(ino)
	must(t, errors.Join(err, os.MkdirAll(to, 0o700)))
	for _, e := range entries {
		attr, err := disk.Lookup(ino, e.Name)
		must(t, err)
		if e.Mode == syscall.S_IFDIR {
			copyDisk(t, disk, attr.Ino, filepath.Join(to, e.Name))
			continue
		}
		file, err := disk.Open(attr.Ino, false, false)
		must(t, err)
		content := make([]byte, attr.Size)
		_, err = disk.Read(file, content, 0)
		must(t, errors.Join(err, os.WriteFile(filepath.Join(to, e.Name), content, 0o600)))
	}
}
