package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

var errNotSimulated = errors.New("the simulation cannot run programs for this system: add --backend process")

// chooseBackend chooses the backend of the options. "auto" is Docker where it answers, and
// otherwise the given one.
func (s *session) chooseBackend(ctx context.Context, otherwise string) error {
	if err := s.sweepFolders(ctx); err != nil {
		return err
	}
	s.cfg.Backend = s.opts.Backend
	why := "as asked"
	if s.cfg.Backend == "auto" || s.cfg.Backend == docker.Name {
		err := s.dockerAvailable(ctx)
		if err != nil && s.cfg.Backend == docker.Name {
			return fmt.Errorf("--backend docker: %w", err)
		}
		s.cfg.Backend = docker.Name
		if err != nil {
			s.cfg.Backend, why = otherwise, err.Error()
		}
	}
	switch s.cfg.Backend {
	case process.Name:
		if runtime.GOOS == "windows" {
			return fmt.Errorf("--backend process: %w", process.ErrWindows)
		}
		s.note("child processes on 127.0.0.1, not containers (%s)%s", why, s.leftOut())
		return nil
	case inside.Name:
		s.note("simulated machines, not containers (%s)%s", why, s.leftOut())
		if program.IsFile(s.opts.SUT) && !program.IsModule(s.opts.SUT) || s.opts.Previous != "" {
			return errNotSimulated
		}
		return nil
	}
	rep, err := docker.Sweep(ctx, docker.SweepOptions{})
	if err != nil {
		return fmt.Errorf("remove what earlier runs left: %w", err)
	}
	if n := rep.Containers + rep.Networks + rep.Volumes; n > 0 {
		s.note("removed what a dead run had left: %d containers, %d networks, %d volumes", rep.Containers,
			rep.Networks, rep.Volumes)
	}
	return nil
}

// sweepFolders removes the folders of dead runs, whatever backend they used.
func (s *session) sweepFolders(ctx context.Context) error {
	rep, err := SweepFolders(ctx)
	if err != nil {
		return err
	}
	if rep.Directories > 0 {
		s.note("removed what a dead run had left: %d folders", rep.Directories)
	}
	return nil
}

// Cannot returns why a backend cannot run a scenario on this machine, or "".
func Cannot(backend string, sc engine.Scenario) string {
	if sc.Hosts && backend != docker.Name {
		return "needs hosts with systemd, which run in containers"
	}
	return sc.Applies(cmp.Or(sc.Only, engine.DefaultKind), missingOn(backend))
}

func missingOn(backend string) cluster.Capabilities {
	return map[string]func() cluster.Capabilities{
		docker.Name: docker.Missing, process.Name: process.Missing, inside.Name: inside.Missing,
	}[backend]()
}

// leftOut names the scenarios that the backend cannot run, if there are any.
func (s *session) leftOut() string {
	var names []string
	hint := ""
	for _, sc := range s.list {
		if Cannot(s.cfg.Backend, sc) == "" {
			continue
		}
		names = append(names, sc.Name)
		if Cannot(inside.Name, sc) == "" {
			hint = " (try --backend " + inside.Name + ")"
		}
	}
	if len(names) == 0 {
		return ""
	}
	return ". Not run: " + strings.Join(names, ", ") + hint
}
