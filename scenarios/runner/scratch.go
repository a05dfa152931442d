package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster/process"
)

const runDirPrefix = "unibus-run-"

// Scratch is a run's folder for temporary files. All processes of the run hold its lock file, so
// SweepFolders knows which folders it may remove.
type Scratch struct{ *proc.Dir }

// NewScratch makes the folder.
func NewScratch() (*Scratch, error) {
	dir, err := proc.MkdirTemp("", runDirPrefix)
	if err != nil {
		return nil, fmt.Errorf("make the run's folder: %w", err)
	}
	return &Scratch{dir}, nil
}

// Close removes the folder. Call it last: processes that still run lose their files.
func (d *Scratch) Close() { _ = d.Remove() } // what stays is removed by the next sweep

// SweepFolders removes what dead runs left in the system's folder for temporary files, and counts
// the folders.
func SweepFolders(ctx context.Context) (process.Report, error) {
	rep, err := process.Sweep(ctx, "")
	dirs, lerr := filepath.Glob(filepath.Join(os.TempDir(), runDirPrefix+"*"))
	errs := []error{err, lerr}
	for _, dir := range dirs {
		if info, err := os.Lstat(dir); err != nil || !info.IsDir() {
			continue
		}
		one, err := sweepRunDir(ctx, dir)
		errs = append(errs, err)
		rep.Directories += one.Directories
		rep.Processes += one.Processes
	}
	if err := errors.Join(errs...); err != nil {
		return rep, fmt.Errorf("remove the folders of dead runs: %w", err)
	}
	return rep, nil
}

func sweepRunDir(ctx context.Context, path string) (rep process.Report, err error) {
	dir, err := proc.Abandoned(path)
	if err != nil || dir == nil {
		return rep, err
	}
	// daemons that outlived their harness, where the kernel does not end them
	if rep, err = process.Sweep(ctx, path); err != nil {
		return rep, errors.Join(err, dir.Lock.Close())
	}
	if err := dir.Remove(); err != nil {
		return rep, err
	}
	rep.Directories++
	return rep, nil
}

// env is the environment of the suite's processes.
func (d *Scratch) env() []string {
	var kept []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "TMPDIR=") {
			kept = append(kept, e)
		}
	}
	return append(kept, "TMPDIR="+d.Path)
}
