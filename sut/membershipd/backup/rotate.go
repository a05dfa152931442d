package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"
)

// Backups in a directory are named after their time, so that their names sort by age.
const (
	nameForm    = "unibus-20060102T150405Z.tar"
	namePattern = "unibus-????????T??????Z.tar*"
	// incompleteMark precedes ".tar" in the name of a backup that lacks something.
	incompleteMark = ".incomplete"
)

// NewPath returns where to write a backup that begins now.
func NewPath(dir string, now time.Time, encrypted bool) string {
	name := now.UTC().Format(nameForm)
	if encrypted {
		name += ".age"
	}
	return filepath.Join(dir, name)
}

// ReplacedPath returns where a restore of that backup saves the streams that it replaces. It skips names
// that are taken, because the file of an earlier run may be the only copy of a stream.
func ReplacedPath(path string, now time.Time) string {
	for ; ; now = now.Add(time.Second) {
		replaced := filepath.Join(filepath.Dir(path), now.UTC().Format("replaced-20060102T150405Z.tar"))
		if _, err := os.Lstat(replaced); err != nil {
			return replaced
		}
	}
}

// incompletePath returns where an incomplete backup goes that was meant for the path. It must not
// replace a file, nor look like a complete backup to [Prune].
func incompletePath(wanted string) string {
	dir, name := filepath.Split(wanted)
	if _, err := os.Lstat(wanted); errors.Is(err, fs.ErrNotExist) && !rotated(name) {
		return wanted
	}
	if i := strings.LastIndex(name, ".tar"); i >= 0 {
		return dir + name[:i] + incompleteMark + name[i:]
	}
	return wanted + incompleteMark
}

// rotated reports whether the name is that of a backup from [NewPath], complete or not.
func rotated(name string) bool {
	ok, _ := path.Match(namePattern, strings.Replace(name, incompleteMark, "", 1)) // the pattern is valid
	return ok
}

// Prune deletes all but the newest backups in the directory. The newest complete one always stays,
// if need be as one more. Prune also deletes what older ones left that were killed. Other files stay.
func Prune(dir string, keep int) error {
	files, err := os.ReadDir(dir) // sorted by name, and so by age
	if err != nil {
		return fmt.Errorf("delete old backups: %w", err)
	}
	var backups []string
	var complete string
	for _, f := range files {
		if rotated(f.Name()) {
			if backups = append(backups, f.Name()); !strings.Contains(f.Name(), incompleteMark) {
				complete = f.Name()
			}
		}
	}
	if len(backups) < keep {
		return nil
	}
	oldest := backups[len(backups)-keep]
	for _, f := range files {
		name := strings.TrimPrefix(f.Name(), ".") // files that are being written begin with a dot
		if rotated(name) && name < oldest && f.Name() != complete {
			err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
		}
	}
	if err != nil {
		return fmt.Errorf("delete old backups: %w", err)
	}
	return nil
}
