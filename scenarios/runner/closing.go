package runner

import (
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// nextCommand suggests what to run after the failed proof p. If the scenario had faults and the diagnosis offers no
// fix, it suggests 'chaos shrink', which is available for files and for random faults. Otherwise it returns the command
// that reruns the scenario.
func (s *session) nextCommand(p reports.Proof) string {
	o := *s.opts
	o.Backend = p.Evidence.Env.Backend
	switch {
	case p.Failures()[0].Fix != "" || len(p.Faults) == 0: // shrinking would not help
	case o.file.path != "":
		return fmt.Sprintf("chaos shrink %s --seed %d%s", o.file, o.Seed, o.backendFlag())
	case p.Evidence.Scenario == scenarios.RandomFaults:
		return "chaos shrink" + o.randomFlags()
	}
	return p.Evidence.Command
}

// fileArguments are the command-line arguments of a file run: the file's path, and the server that overrides the one
// named in the file, if any.
type fileArguments struct{ path, server string }

// String formats the arguments for 'chaos shrink'.
func (f fileArguments) String() string {
	if f.server == "" {
		return plan.ShellQuote(f.path)
	}
	return plan.ShellQuote(f.path) + " --sut " + plan.ShellQuote(f.server)
}
