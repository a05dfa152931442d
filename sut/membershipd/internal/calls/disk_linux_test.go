//go:build long

package calls_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	nodes "github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs"
	"github.com/unibus/unibus/sut/cluster/powerfs/fusemount"
)

// A powerDisk is a mounted file system that counts syncs, and knows what a power failure would lose.
type powerDisk struct {
	*powerfs.FS

	dir string // the mount point
}

// mountDisk mounts an empty powerDisk until the test ends. It skips the test if the machine has no FUSE.
func (c *cluster) mountDisk() *powerDisk {
	c.Helper()
	owner := powerfs.Owner{UID: uint32(os.Getuid()), GID: uint32(os.Getgid())}
	disk := &powerDisk{FS: powerfs.New(owner, 0o700), dir: c.TempDir()}
	mounted, err := fusemount.New(disk.FS, disk.dir, fusemount.Options{})
	if err != nil {
		c.Skip("needs FUSE:", err)
	}
	c.Cleanup(func() { c.check(mounted.Close()) })
	return disk
}

// afterPowerFailure returns a new directory with only the data that is synced now. The powerDisk stays as it is.
func (d *powerDisk) afterPowerFailure(c *cluster) (dir string) {
	c.Helper()
	crashed := d.Clone(time.Now)
	crashed.PowerFail(nodes.PowerLoss{})
	dir = c.TempDir()
	c.copyDisk(crashed, powerfs.RootIno, dir)
	return dir
}

// copyDisk copies the directory with the inode number ino to a real directory.
func (c *cluster) copyDisk(disk *powerfs.FS, ino uint64, to string) {
	entries, err := disk.ReadDir(ino)
	c.check(errors.Join(err, os.MkdirAll(to, 0o700)))
	for _, e := range entries {
		attr, err := disk.Lookup(ino, e.Name)
		c.check(err)
		if e.Mode == syscall.S_IFDIR {
			c.copyDisk(disk, attr.Ino, filepath.Join(to, e.Name))
			continue
		}
		file, err := disk.Open(attr.Ino, false, false)
		c.check(err)
		content := make([]byte, attr.Size)
		_, err = disk.Read(file, content, 0)
		c.check(errors.Join(err, os.WriteFile(filepath.Join(to, e.Name), content, 0o600)))
	}
}
