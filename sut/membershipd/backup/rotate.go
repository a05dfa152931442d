package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Backups in a directory are named after their time, so that their names sort by age.
const (
	nameForm    = "unibus-20060102T150405Z.tar"
	namePattern = "unibus-????????T??????Z.tar*"
	// incompleteMark precedes ".tar" in the name of a backup that lacks something.
	incompleteMark = ".incomplete"
	// partialMark precedes ".tar" in the name of a backup of named streams.
	partialMark = ".partial"
)

// NewPath returns where to write a backup of all streams that begins now.
func NewPath(dir string, now time.Time, encrypted bool) string {
	name := now.UTC().Format(nameForm)
	if encrypted {
		name += ".age"
	}
	return filepath.Join(dir, name)
}

// NewPartialPath is like [NewPath], for a backup of named streams.
func NewPartialPath(dir string, now time.Time, encrypted bool) string {
	name := NewPath("", now, encrypted)
	return filepath.Join(dir, strings.Replace(name, ".tar", partialMark+".tar", 1))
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

// rotated reports whether the name is that of a backup from [NewPath] or [NewPartialPath], complete or not.
func rotated(name string) bool {
	name = strings.Replace(strings.Replace(name, incompleteMark, "", 1), partialMark, "", 1)
	ok, _ := path.Match(namePattern, name) // the pattern is valid
	return ok
}

// A series lists the names of a directory's full backups, or of its partial backups, oldest first.
type series struct {
	backups        []string
	newestComplete string   // never deleted; "" if there is none
	temporary      []string // of backups that are being written or were killed
}

// readSeries returns the full and the partial backups in dir. They are rotated separately, because a partial backup
// cannot take the place of a full one.
func readSeries(dir string) ([]series, error) {
	files, err := os.ReadDir(dir) // sorted by name, and so by age
	var full, partial series
	for _, f := range files {
		name, temporary := strings.CutPrefix(f.Name(), ".")
		s := &full
		if strings.Contains(name, partialMark) {
			s = &partial
		}
		switch {
		case !rotated(name):
		case temporary:
			s.temporary = append(s.temporary, f.Name())
		default:
			s.backups = append(s.backups, name)
			if !strings.Contains(name, incompleteMark) {
				s.newestComplete = name
			}
		}
	}
	return []series{full, partial}, err
}

// olderThan returns the files of the series that are older than the given name and may be deleted.
func (s series) olderThan(name string) []string {
	return slices.DeleteFunc(slices.Concat(s.temporary, s.backups), func(file string) bool {
		return strings.TrimPrefix(file, ".") >= name || file == s.newestComplete
	})
}

// Prune deletes all but the newest backups in the directory. It counts full and partial backups separately. The newest
// complete backup of each kind always stays, if need be as one more. Prune also deletes the temporary files of older
// backups that were killed. Other files stay.
func Prune(dir string, keep int) error {
	all, err := readSeries(dir)
	for _, s := range all {
		if len(s.backups) < keep {
			continue
		}
		for _, name := range s.olderThan(s.backups[len(s.backups)-keep]) {
			err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
		}
	}
	if err != nil {
		return fmt.Errorf("delete old backups: %w", err)
	}
	return nil
}
