package faultd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/datadir"
)

var errNoOverride = agent.Unsupported(
	"cannot access the daemon's files: the agent needs the capability DAC_OVERRIDE")

// storage reads and damages the files of the node's data directory. All access goes through an
// os.Root, which follows no link out of it.
type storage struct {
	dir    string
	daemon processes
}

func (s storage) handlers() []handler {
	return []handler{
		handle(agent.ReadUsage, concurrent, reads(s,
			func(root *os.Root, _ agent.None) (cluster.Usage, error) { return datadir.Usage(root) })),
		handle(agent.ListFiles, concurrent, reads(s,
			func(root *os.Root, _ agent.None) ([]cluster.FileInfo, error) { return datadir.Files(root) })),
		handle(agent.ReadFile, concurrent, reads(s,
			func(root *os.Root, p agent.ReadFileParams) ([]byte, error) {
				return datadir.Read(root, p.Path, p.Offset, p.Bytes)
			})),
		handle(agent.ProbeDisk, concurrent, reads(s,
			func(root *os.Root, p agent.ProbeDiskParams) (cluster.DiskProbe, error) {
				return datadir.Probe(root, p.Under)
			})),
		handle(agent.WipeData, processOrder, changes(s,
			func(root *os.Root, _ agent.None) (cluster.Usage, error) { return datadir.Wipe(root) })),
		handle(agent.EditFile, processOrder, s.edit),
	}
}

func (s storage) edit(ctx context.Context, e cluster.Edit) (cluster.Edited, error) {
	if e.Running {
		return reads(s, datadir.Apply)(ctx, e)
	}
	return changes(s, datadir.Apply)(ctx, e)
}

// reads makes a method of a function that works on the data directory.
func reads[P, R any](s storage, f func(*os.Root, P) (R, error)) func(context.Context, P) (R, error) {
	return func(_ context.Context, params P) (result R, err error) {
		root, err := s.open()
		if err != nil {
			return result, err
		}
		defer func() { _ = root.Close() }() // f has reported all errors
		result, err = f(root, params)
		return result, explainFile(err)
	}
}

// changes is reads for a function that changes files. The method fails if the daemon runs, also if
// it was started meanwhile.
func changes[P, R any](s storage, f func(*os.Root, P) (R, error)) func(context.Context, P) (R, error) {
	change := reads(s, f)
	return func(ctx context.Context, params P) (result R, err error) {
		if err := s.refuseRunning(); err != nil {
			return result, err
		}
		if result, err = change(ctx, params); err != nil {
			return result, err
		}
		return result, s.refuseRunning()
	}
}

// open refuses a missing setting, the root directory and a symbolic link.
func (s storage) open() (*os.Root, error) {
	if !filepath.IsAbs(s.dir) || filepath.Clean(s.dir) == "/" {
		return nil, agent.BadRequest("the agent was started without a usable data directory: %q", s.dir)
	}
	info, err := os.Lstat(s.dir)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	if !info.IsDir() {
		return nil, agent.BadRequest("%s is not a directory", s.dir)
	}
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	return root, nil
}

func (s storage) refuseRunning() error {
	p, err := s.daemon.find()
	if err == nil && p.Running {
		err = &agent.Error{Code: agent.CodeRunning,
			Text: fmt.Sprintf("cannot change the data directory: the daemon runs (process %d)", p.PID)}
	}
	return err
}

// explainFile marks requests that changed nothing as bad, and names a capability that the agent
// lacks.
func explainFile(err error) error {
	switch {
	case errors.Is(err, datadir.ErrBadEdit), errors.Is(err, datadir.ErrNoChange):
		return agent.BadRequest("%v", err)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w (%w)", errNoOverride, err)
	}
	return err
}
