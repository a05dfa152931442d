package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/unibus/unibus/sut/base/proc"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/powerfs/host"
)

const (
	homePrefix = "unibus-process-"
	pidSuffix  = ".pid"
)

// home is a cluster's directory.
type home struct{ *proc.Dir }

// note writes down a daemon's process for Sweep.
func (h *home) note(id cluster.NodeID, pid int) error {
	l, err := processState(pid)
	if gone(err) {
		return nil // it has exited already
	}
	if err != nil {
		return fmt.Errorf("note process: %w", err)
	}
	line := strconv.Itoa(pid) + " " + strconv.FormatUint(l.start, 10) + "\n"
	if err := os.WriteFile(filepath.Join(h.Path, string(id)+pidSuffix), []byte(line), secretMode); err != nil {
		return fmt.Errorf("note process: %w", err)
	}
	return nil
}

// Report says what Sweep removed.
type Report struct {
	Directories int `json:"directories"`
	Processes   int `json:"processes"` // daemons that outlived their harness; none on Linux
}

// Sweep removes the directories of clusters whose harness is dead, and kills daemons that it left
// behind. dir is that of Options.
func Sweep(ctx context.Context, dir string) (Report, error) {
	if dir == "" {
		dir = os.TempDir()
	}
	var rep Report
	if _, err := host.Sweep(dir); err != nil { // first, because they are mounted in the directories
		return rep, fmt.Errorf("sweep: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return rep, fmt.Errorf("sweep: %w", err)
	}
	var errs []error
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), homePrefix) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return rep, errors.Join(append(errs, fmt.Errorf("sweep: %w", err))...)
		}
		if err := rep.sweep(filepath.Join(dir, e.Name())); err != nil {
			errs = append(errs, fmt.Errorf("sweep %s: %w", e.Name(), err))
		}
	}
	return rep, errors.Join(errs...)
}

func (r *Report) sweep(path string) error {
	dir, err := proc.Abandoned(path)
	if err != nil || dir == nil {
		return err
	}
	r.Processes += endLeftovers(path)
	if err := dir.Remove(); err != nil {
		return err
	}
	r.Directories++
	return nil
}

// endLeftovers kills the noted processes, unless their PIDs have been reused.
func endLeftovers(dir string) int {
	notes, err := filepath.Glob(filepath.Join(dir, "*"+pidSuffix))
	if err != nil {
		return 0
	}
	ended := 0
	for _, path := range notes {
		b, err := os.ReadFile(path)
		if err != nil {
			continue
		}
		var pid int
		var start uint64
		if _, err := fmt.Sscan(string(b), &pid, &start); err != nil || pid <= 1 {
			continue
		}
		l, err := processState(pid)
		if err == nil && l.start == start && !l.zombie && proc.SignalGroup(pid, syscall.SIGKILL) == nil {
			ended++
		}
	}
	return ended
}
