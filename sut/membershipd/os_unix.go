//go:build unix

package membershipd

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ownLike gives a directory and all in it the owner of another one, if this process is root's.
func ownLike(dir, other string) error {
	info, err := os.Stat(other)
	if err != nil || os.Geteuid() != 0 {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, int(owner.Uid), int(owner.Gid))
	})
}
