// Package surface lists a program's command-line interface: its commands, flags and flag defaults. Tests compare
// these lists with the ones recorded for earlier releases, to catch changes that would break users' scripts.
package surface

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Commands returns a sorted line for each command and flag, including hidden and inherited ones, such as "command
// chaos run" and "flag chaos run --seed uint". The last word is the value name that the help shows; boolean flags
// have none.
func Commands(root *cobra.Command) []string {
	lines := []string{"command " + root.CommandPath()}
	for _, alias := range root.Aliases {
		lines = append(lines, "command "+strings.TrimSuffix(root.CommandPath(), root.Name())+alias)
	}
	add := func(f *pflag.Flag) {
		kind, _ := pflag.UnquoteUsage(f)
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("flag %s --%s %s", root.CommandPath(), f.Name, kind)))
	}
	root.LocalFlags().VisitAll(add)
	root.InheritedFlags().VisitAll(add)
	for _, sub := range root.Commands() {
		lines = append(lines, Commands(sub)...)
	}
	slices.Sort(lines)
	return lines
}

var errEmpty = errors.New("it lists nothing")

// Missing returns the lines of a file that are not in have. A # starts a comment.
func Missing(file string, have []string) ([]string, error) {
	listed, err := readLines(file)
	if err != nil {
		return nil, err
	}
	if len(listed) == 0 {
		return nil, fmt.Errorf("read %s: %w", file, errEmpty)
	}
	return slices.DeleteFunc(listed, func(line string) bool { return slices.Contains(have, line) }), nil
}

// readLines returns the trimmed lines of a file, without comments and empty lines.
func readLines(file string) (lines []string, err error) {
	b, err := os.ReadFile(file)
	for line := range strings.Lines(string(b)) {
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines, err
}
