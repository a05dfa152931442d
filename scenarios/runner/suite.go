package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/scenarios/suite"
	"github.com/unibus/unibus/sut/cluster/program"
)

const suitePackage = "./scenarios/suite"

// suite starts Ginkgo on the prepared configuration. A suite in which specs failed is not an error
// here: the proofs say what failed.
func (s *session) suite(ctx context.Context) error {
	// Simulated scenarios share compiled programs and prepared clusters, so they run in one process. A release has
	// no source to compile the suite from.
	if s.backend().Simulated || s.cfg.Source == "" {
		return s.execute(ctx)
	}
	dir, err := NewScratch()
	if err != nil {
		return err
	}
	defer dir.Close()
	cfg := filepath.Join(dir.Path, "config.json")
	b, err := json.Marshal(s.cfg)
	if err != nil {
		return fmt.Errorf("write the run's configuration: %w", err)
	}
	if err := os.WriteFile(cfg, b, 0o600); err != nil {
		return fmt.Errorf("write the run's configuration: %w", err)
	}
	socket := filepath.Join(dir.Path, "progress")
	display := s.display()
	defer display.close()
	stop, err := display.listen(socket)
	if err != nil {
		return err
	}
	defer stop()
	return s.ginkgo(ctx, dir, cfg, socket)
}

func (s *session) ginkgo(ctx context.Context, dir *Scratch, cfg, socket string) error {
	opts := program.Options{Source: s.cfg.Source, Log: noteWriter(s.note)}
	tests, err := program.Tests(ctx, suitePackage, opts)
	if err != nil {
		return err
	}
	ginkgo, err := program.Ginkgo(ctx, opts)
	if err != nil {
		return err
	}
	logPath := filepath.Join(s.cfg.OutDir, "ginkgo.log")
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644) // a resumed run has one
	if err != nil {
		return fmt.Errorf("open the suite's log: %w", err)
	}
	procs := min(s.opts.Procs, len(s.list))
	cmd := ignoringHangups(ctx, ginkgo, "run", "--procs="+strconv.Itoa(procs), "--keep-going", "--no-color",
		"--succinct", "--timeout=12h", tests)
	cmd.Dir = s.cfg.Source
	cmd.Env = append(dir.env(), suite.ConfigEnv+"="+cfg, suite.ProgressEnv+"="+socket)
	// Each process gets its share of the cores. Idle threads would look for work, and slow the nodes.
	cmd.Env = append([]string{fmt.Sprint("GOMAXPROCS=", max(1, runtime.GOMAXPROCS(0)/procs))}, cmd.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	// inherited down to the suite's processes, which write to both folders as long as one of them
	// lives
	cmd.ExtraFiles = []*os.File{dir.Lock, s.lock}
	interruptOnce(cmd, childGrace) // Ginkgo's own grace period is shorter
	s.note("starting the test suite (log: %s)", filepath.Join(s.opts.Out, "ginkgo.log"))
	runErr := cmd.Run()
	if err := log.Close(); err != nil {
		return fmt.Errorf("write the suite's log: %w", err)
	}
	var exit *exec.ExitError
	if runErr != nil && !errors.As(runErr, &exit) && ctx.Err() == nil {
		return fmt.Errorf("start the suite: %w", runErr)
	}
	if runErr != nil {
		return fmt.Errorf("the suite ended with %w; see %s", runErr, logPath)
	}
	return nil
}

// Parallel calls do for each item, at most limit at once, and joins the errors. Once ctx has
// ended it starts no more.
func Parallel[T any](ctx context.Context, limit int, items []T, do func(T) error) error {
	errs := make([]error, len(items))
	var g errgroup.Group
	g.SetLimit(limit)
	for i, item := range items {
		g.Go(func() error {
			if ctx.Err() == nil {
				errs[i] = do(item)
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in errs
	return errors.Join(errs...)
}
