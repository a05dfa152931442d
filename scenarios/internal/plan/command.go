package plan

import (
	"fmt"

	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/engine"
)

// RunCommand is what a reader types to run a file.
func RunCommand(file string) string { return "chaos run -f " + Quoted(file) }

// Quoted returns a user's text as one word for a shell.
func Quoted(s string) string { return text.ShellWord(s) }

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
