package app

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/app/drive"
	"github.com/unibus/unibus/sut/cluster/program"
)

// ErrNotSimulated is why a plan needs real processes.
var ErrNotSimulated = errors.New("the simulation cannot run your application")

// OwnEnvironment is a note for the user of a simulated application.
const OwnEnvironment = "a simulated application inherits only the variables that 'env' names, as in LEVEL: ${LEVEL}"

// ProjectNotSimulated is a note on a run of the cluster alone.
const ProjectNotSimulated = "the simulation starts no Compose project, so only the cluster is tested. " +
	"Use --backend docker, and give the application work with 'drive'"

const useProcesses = "run it as a child process: chaos run --backend process (or docker)"

// CanSimulate returns an error unless all applications are Go packages. [Config.Build] looks at their
// imports.
func (c Config) CanSimulate() error {
	if c.Compose != nil || len(c.SetupSteps)+len(c.Verify) > 0 || slices.ContainsFunc(c.Drive, drive.Spec.NeedsHost) {
		return fmt.Errorf("%w with Compose, 'setup', HTTP requests or commands: use chaos run --backend docker "+
			"(or process), or name only its Go packages, as in 'apps: [{go: ./cmd/shop}]'", ErrNotSimulated)
	}
	if slices.ContainsFunc(c.Specs, func(s Spec) bool { return s.Go == "" }) {
		return fmt.Errorf("%w from a command line: name its Go package, as in 'go: ./cmd/shop', or %s",
			ErrNotSimulated, useProcesses)
	}
	return nil
}

// A Machine is the simulated one of an instance.
type Machine struct {
	program.Built
	Name    string
	Program string // the name of Built in a world
	Dir     string // the working directory, on this host
}

// machineName cannot be that of a node.
func machineName(instance string) string { return instance + ".app" }

// Build builds the Go packages, and returns the applications with their programs. For the simulation it
// also returns their machines. With all other backends they run on this host.
func (c Config) Build(ctx context.Context, o program.Options) (_ *Config, machines []Machine, _ error) {
	if o.GOOS != program.Simulated {
		o.GOOS, o.GOARCH = "", ""
	}
	c.Specs = slices.Clone(c.Specs)
	for i := range c.Specs {
		s := &c.Specs[i]
		if s.Env = inherit(s.Env); s.Go == "" {
			continue
		}
		built, err := program.Package{Dir: s.Go}.Build(ctx, o)
		if errors.As(err, new(*program.Obstacle)) {
			return nil, nil, fmt.Errorf("%w: %w\nKeep that import out with '//go:build !wasip1', or %s",
				ErrNotSimulated, err, useProcesses)
		} else if err != nil {
			return nil, nil, fmt.Errorf("build %s: %w", s.Name, err)
		}
		if s.Program = built.Path; o.GOOS == program.Simulated {
			machines = append(machines, s.place(built)...)
		}
	}
	return &c, machines, nil
}

// place moves the paths of this host from the spec to its machines. In a plan they would change the run.
func (s *Spec) place(built program.Built) (machines []Machine) {
	s.Program = path.Base(built.ImportPath) + "@" + built.Digest
	for _, name := range s.Names() {
		machines = append(machines, Machine{built, machineName(name), s.Program, s.Dir})
	}
	s.Go, s.Dir = built.ImportPath, ""
	return machines
}

// ofInstance matches the variables that [instance.command] replaces.
var ofInstance = regexp.MustCompile(`^(INSTANCE|NATS_URL|NATS_(HOST|PORT|URL)_.+)$`)

// inherit gives each NAME: ${NAME} the value that it has here, or leaves it unset.
func inherit(env map[string]string) map[string]string {
	env = maps.Clone(env)
	for name, value := range env {
		if value != "${"+name+"}" || ofInstance.MatchString(name) {
			continue
		}
		var set bool
		if env[name], set = os.LookupEnv(name); !set {
			delete(env, name)
		}
	}
	return env
}
