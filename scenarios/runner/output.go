package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/proc"
)

// LockFile is the file that a run locks while it writes to an output folder, because another run
// would move its bundles. The kernel releases the lock with the last process that holds it.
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
	ok, err := proc.TryLock(f)
	if err == nil && !ok {
		err = fmt.Errorf("%w %s: wait for it, or give another --out", errLocked, dir)
	}
	if err == nil {
		_, err = fmt.Fprintf(f, "%10d\n", os.Getpid())
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

var errLocked = errors.New("another run writes to")

// lockAfterKill is [Lock] that waits for the processes of a killed run, which still remove their clusters.
func lockAfterKill(ctx context.Context, dir string, note noteWriter) (f *os.File, err error) {
	ctx, cancel := context.WithTimeout(ctx, childGrace)
	defer cancel()
	announce := sync.OnceFunc(func() { note("waiting until a killed run has removed its clusters") })
	await.Until(ctx, redrawEvery, func() bool {
		if f, err = Lock(dir); !errors.Is(err, errLocked) || !lockerIsDead(dir) {
			return true
		}
		announce()
		return false
	})
	return f, err
}

func lockerIsDead(dir string) bool {
	content, _ := os.ReadFile(filepath.Join(dir, LockFile)) // then it names no process
	pid, err := strconv.Atoi(strings.TrimSpace(string(content)))
	if err != nil {
		return false
	}
	p, err := os.FindProcess(pid)
	return err == nil && errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

func (s *session) lockOut(ctx context.Context) (err error) {
	if s.lock = s.opts.lock; s.lock != nil {
		return nil
	}
	s.lock, err = lockAfterKill(ctx, s.cfg.OutDir, s.note)
	return err
}

// WithLock calls do while an output folder is locked. It is for commands that run scenarios in subfolders, as a soak
// does with its rounds. Afterwards it copies their attempts to the folder's own journal, which outlives the subfolders.
func WithLock(dir string, do func() error) error {
	lock, err := Lock(dir)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	err = do()
	return errors.Join(err, outdir.CollectAttempts(dir, dir))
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
	for _, name := range []string{outdir.IndexHTML, outdir.IndexMarkdown} {
		if exists(filepath.Join(s.cfg.OutDir, name)) && !exists(filepath.Join(s.cfg.OutDir, outdir.IndexJSON)) {
			return fmt.Errorf("%s holds a file %s that this program did not write; name another folder with --out",
				s.cfg.OutDir, name)
		}
	}
	if s.opts.resumed != nil { // it may have been killed before the first file of a bundle
		return nil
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
		dirs = append(dirs, dir, dir+outdir.StalledSuffix)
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
		if e.Name() == bundle.HistoryFile || e.Name() == bundle.EvidenceFile {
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
