package plan

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
)

// RunCommand is what a reader types to run a file.
func RunCommand(file string) string { return "chaos run -f " + Quoted(file) }

var plainWord = regexp.MustCompile(`^[\w./@+-]+$`)

// Quoted returns a user's text as one word for a shell.
func Quoted(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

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
