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

// This file compiles the applications that are given as Go packages (Spec.Go). On real backends they become programs
// for the host. For the simulation they become WebAssembly modules, and each instance (replica) gets a simulated
// machine of its own.

// ErrNotSimulated is wrapped by errors for applications that need a backend with real processes.
var ErrNotSimulated = errors.New("the simulation cannot run your application")

// SimulatedEnvNote tells the user that a simulated application does not inherit the environment.
const SimulatedEnvNote = "a simulated application inherits only the variables that 'env' names, as in LEVEL: ${LEVEL}"

// NoComposeInSimNote tells the user that a simulated run ignores the Compose project.
const NoComposeInSimNote = "the simulation starts no Compose project, so only the cluster is tested. " +
	"Use --backend docker, and give the application work with 'drive'"

const processBackendHint = "run it as a child process: chaos run --backend process (or docker)"

// CheckSimulable returns an error unless all applications are Go packages and nothing else needs the
// host. Unsupported imports are detected later, by [Config.Build].
func (c Config) CheckSimulable() error {
	if c.Compose != nil || len(c.SetupSteps)+len(c.Verify) > 0 || slices.ContainsFunc(c.Drive, drive.Spec.NeedsHost) {
		return fmt.Errorf("%w with Compose, 'setup', HTTP requests or commands: use chaos run --backend docker "+
			"(or process), or name only its Go packages, as in 'apps: [{go: ./cmd/shop}]'", ErrNotSimulated)
	}
	if slices.ContainsFunc(c.Specs, func(s Spec) bool { return s.Go == "" }) {
		return fmt.Errorf("%w from a command line: name its Go package, as in 'go: ./cmd/shop', or %s",
			ErrNotSimulated, processBackendHint)
	}
	return nil
}

// A Machine is the simulated machine that runs one instance.
type Machine struct {
	program.Built
	Name    string
	Program string // the binary's name inside the simulation
	Dir     string // the working directory, as a path on the real host
}

// machineName returns the name of an instance's machine. The suffix avoids a clash with node names.
func machineName(instance string) string { return instance + ".app" }

// Build compiles the Go applications and returns a copy of c that refers to the binaries. For the
// simulation it also returns a machine per instance. For all other backends it builds for the host,
// where the applications run.
func (c Config) Build(ctx context.Context, o program.Options) (_ *Config, machines []Machine, _ error) {
	if o.GOOS != program.Simulated {
		o.GOOS, o.GOARCH = "", "" // build for the host, whatever the nodes run on
	}
	c.Specs = slices.Clone(c.Specs)
	for i := range c.Specs {
		s := &c.Specs[i]
		s.Env = inheritEnv(s.Env)
		if s.Go == "" {
			continue
		}
		built, err := program.Package{Dir: s.Go}.Build(ctx, o)
		if errors.As(err, new(*program.Obstacle)) { // an import that the simulation does not support
			return nil, nil, fmt.Errorf("%w: %w\nKeep that import out with '//go:build !wasip1', or %s",
				ErrNotSimulated, err, processBackendHint)
		} else if err != nil {
			return nil, nil, fmt.Errorf("build %s: %w", s.Name, err)
		}
		s.Program = built.Path
		if o.GOOS == program.Simulated {
			machines = append(machines, s.placeOnMachines(built)...)
		}
	}
	return &c, machines, nil
}

// placeOnMachines returns a machine for each of s's instances, and replaces the host paths in s
// with host-independent names. Paths left in the plan would make the simulated run depend on them.
func (s *Spec) placeOnMachines(built program.Built) (machines []Machine) {
	s.Program = path.Base(built.ImportPath) + "@" + built.Digest
	for _, name := range s.Names() {
		machines = append(machines, Machine{Built: built, Name: machineName(name), Program: s.Program, Dir: s.Dir})
	}
	s.Go, s.Dir = built.ImportPath, ""
	return machines
}

// instanceVariable matches the names of the variables that [instance.command] expands.
var instanceVariable = regexp.MustCompile(`^(INSTANCE|NATS_URL|NATS_(HOST|PORT|URL)_.+)$`)

// inheritEnv returns a copy of env in which each entry of the form NAME: ${NAME} has the value from
// the harness's environment, or is removed if NAME is not set there.
func inheritEnv(env map[string]string) map[string]string {
	env = maps.Clone(env)
	for name, value := range env {
		if value != "${"+name+"}" || instanceVariable.MatchString(name) {
			continue
		}
		var set bool
		if env[name], set = os.LookupEnv(name); !set {
			delete(env, name)
		}
	}
	return env
}
