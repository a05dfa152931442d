package runner

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/sut/flock"
)

// LockFile is the file that a run locks while it writes to an output folder, because another run
// would remove its bundles. The kernel releases the lock with the last process that holds it.
// Rounds of a soak write to folders below, each with a lock of its own.
const LockFile = ".lock"

// Lock makes an output folder, if it is missing, and locks it until the returned file is closed.
func Lock(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the folder for proofs: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("lock the folder for proofs: %w", err)
	}
	ok, err := flock.Try(f)
	if err == nil && !ok {
		err = fmt.Errorf("another run writes to %s: wait for it, or give another --out", dir)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// WithLock calls do while an output folder is locked.
func WithLock(dir string, do func() error) error {
	lock, err := Lock(dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	return do()
}

// checkOut makes the output folder. It refuses one in which the run would replace files that are
// not reports or bundles.
func (s *session) checkOut() error {
	if err := os.MkdirAll(s.cfg.OutDir, 0o755); err != nil {
		return fmt.Errorf("make the folder for proofs: %w", err)
	}
	probe, err := os.CreateTemp(s.cfg.OutDir, ".writable-*")
	if err != nil {
		return fmt.Errorf("write to the folder for proofs: %w", err)
	}
	if err := errors.Join(probe.Close(), os.Remove(probe.Name())); err != nil {
		return fmt.Errorf("write to the folder for proofs: %w", err)
	}
	if exists(filepath.Join(s.cfg.OutDir, reports.IndexHTML)) && !exists(filepath.Join(s.cfg.OutDir, reports.IndexJSON)) {
		return fmt.Errorf("%s holds an %s that this program did not write; name another folder with --out", s.cfg.OutDir,
			reports.IndexHTML)
	}
	for _, dir := range s.bundleDirs() {
		if err := refuseForeign(dir); err != nil {
			return err
		}
	}
	return nil
}

// bundleDirs lists the folders that the run may write bundles to.
func (s *session) bundleDirs() (dirs []string) {
	for _, sc := range s.list {
		dir := filepath.Join(s.cfg.OutDir, sc.Name)
		dirs = append(dirs, dir, dir+reports.StalledSuffix)
	}
	return dirs
}

// refuseForeign refuses a folder that is neither empty nor a bundle.
func refuseForeign(dir string) error {
	found, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the earlier bundle: %w", err)
	}
	for _, e := range found {
		if e.Name() == reports.HistoryFile || e.Name() == reports.EvidenceFile {
			return nil
		}
	}
	if len(found) > 0 {
		return fmt.Errorf("%s is not empty and holds no bundle; name another folder with --out", dir)
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// clearOut removes earlier bundles of the same scenarios, and nothing that is not a bundle.
func (s *session) clearOut() error {
	for _, dir := range s.bundleDirs() {
		if err := refuseForeign(dir); err != nil {
			return err
		}
		if err := os.RemoveAll(dir); err != nil {
			return fmt.Errorf("remove the earlier bundle: %w", err)
		}
	}
	return nil
}
