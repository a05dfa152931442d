package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/spelling"
)

// group is commands that the help lists together.
type group struct {
	title    string
	brief    bool // the first page has their names only
	commands []*cobra.Command
}

func groups() []group {
	return []group{
		{"Test your deployment", false, []*cobra.Command{checkCmd(), initCmd(), runCmd(), listCmd(), upgradeCmd()}},
		{"Search for unknown faults", false, []*cobra.Command{exploreCmd(), replayCmd(), shrinkCmd()}},
		{"Use proofs", false, []*cobra.Command{verifyCmd(), gateCmd(scenarios.Expected)}},
		{"More runs", true, []*cobra.Command{matrixCmd(), nightlyCmd(), soakCmd(), bisectCmd(), compareCmd(), whyCmd()}},
		{"More for proofs", true, []*cobra.Command{reportCmd(), exportCmd(), mergeCmd(), keygenCmd(), signCmd(), admitCmd()}},
		{"This machine", true, []*cobra.Command{doctorCmd(), sweepCmd(), storeCmd()}},
		{"Upkeep of unibus", true, []*cobra.Command{trackRecordCmd(), mutantsCmd(), faultsCmd(), coverageCmd(), benchCmd()}},
	}
}

// addCommands adds all commands. The first page of the help explains those that most users need, and
// the topic "commands" explains all.
func addCommands(root *cobra.Command) {
	var first, names, all strings.Builder
	for _, g := range groups() {
		root.AddCommand(g.commands...)
		var lines string
		var words []string
		for _, c := range g.commands {
			lines, words = lines+fmt.Sprintf("  %-13s%s\n", c.Name(), c.Short), append(words, c.Name())
		}
		all.WriteString(g.title + ":\n" + lines + "\n")
		if g.brief {
			fmt.Fprintf(&names, "  %-18s%s\n", g.title, strings.Join(words, ", "))
		} else {
			first.WriteString(g.title + ":\n" + lines + "\n")
		}
	}
	root.AddCommand(&cobra.Command{Use: "commands", Short: "All commands", Long: all.String()})
	usual := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		if c != root {
			return usual(c)
		}
		_, err := fmt.Fprintf(c.OutOrStderr(), "Examples:\n%s\n\n%s'chaos help commands' explains these too:\n%s\n"+
			"'chaos COMMAND --help' has flags and examples. See also 'chaos version' and 'chaos completion'.\n",
			c.Example, first.String(), names.String())
		return err
	})
}

// unknownCommand returns an error with a suggestion if the first argument is no command.
func unknownCommand(root *cobra.Command, args []string) error {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	if _, _, err := root.Find(args); err == nil || strings.HasPrefix(args[0], "-") || strings.HasPrefix(args[0], "__") {
		return nil //nolint:nilerr // cobra reports flags, and knows the commands of its completion
	}
	word, hint := args[0], "see 'chaos --help'"
	isScenario := func(s engine.Scenario) bool { return s.Name == word || s.Family == word }
	if isFile(word) || slices.ContainsFunc(scenarios.All(), isScenario) {
		hint = fmt.Sprintf("did you mean 'chaos run %s'?", word)
	} else if similar := nearestCommands(root, strings.ToLower(word)); len(similar) > 0 {
		hint = fmt.Sprintf("did you mean '%s'?", strings.Join(similar, "' or '"))
	}
	return fmt.Errorf("unknown command %q: %s", word, hint)
}

// nearestCommands prefers commands with the same letters in another order, which count as two typos.
func nearestCommands(root *cobra.Command, word string) []string {
	letters := func(s string) []byte { return slices.Sorted(slices.Values([]byte(s))) }
	var names []string
	for _, c := range root.Commands() {
		if slices.Equal(letters(c.Name()), letters(word)) {
			return []string{c.Name()}
		}
		names = append(names, c.Name())
	}
	return spelling.Similar(word, names)
}
