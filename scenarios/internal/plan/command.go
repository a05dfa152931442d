package plan

import (
	"fmt"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/engine"
)

// RunCommand returns the command line that runs a plan or experiment file.
func RunCommand(file string) string { return "chaos run -f " + ShellQuote(file) }

// ShellQuote quotes s as a single shell word.
func ShellQuote(s string) string { return text.ShellWord(s) }

// command returns the command line that reproduces a run of the plan with the given settings.
func (p Plan) command(set engine.Settings) string {
	c := fmt.Sprintf("%s --seed %d", p.Command, set.Seed)
	if set.Build.Race {
		c += " --race"
	}
	if set.Env.Backend != "" {
		c += " --backend " + set.Env.Backend
	}
	return c
}
