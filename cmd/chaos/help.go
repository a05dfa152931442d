package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/spelling"
)

// group is a set of commands that the help lists under one title.
type group struct {
	title    string
	brief    bool // 'chaos --help' lists only the names of the commands
	commands []*cobra.Command
}

func groups() []group {
	return []group{
		{title: "Test your deployment", commands: []*cobra.Command{checkCmd(), initCmd(), runCmd(), listCmd(), upgradeCmd()}},
		{title: "Search for unknown bugs", commands: []*cobra.Command{exploreCmd(), replayCmd(), shrinkCmd()}},
		{title: "Use proofs", commands: []*cobra.Command{verifyCmd(), gateCmd(scenarios.Expected)}},
		{title: "More runs", brief: true,
			commands: []*cobra.Command{matrixCmd(), nightlyCmd(), soakCmd(), bisectCmd(), compareCmd(), whyCmd()}},
		{title: "Proof tools", brief: true,
			commands: []*cobra.Command{reportCmd(), exportCmd(), mergeCmd(), keygenCmd(), signCmd(), admitCmd()}},
		{title: "This machine", brief: true, commands: []*cobra.Command{doctorCmd(), sweepCmd(), storeCmd()}},
		{title: "Develop unibus", brief: true,
			commands: []*cobra.Command{trackRecordCmd(), mutantsCmd(), faultsCmd(), coverageCmd(), benchCmd()}},
	}
}

// addCommands adds all subcommands to root and sets up the help. 'chaos --help' describes the commands that most
// users need, and 'chaos help commands' describes all of them.
func addCommands(root *cobra.Command) {
	var detailed, brief, all strings.Builder
	for _, g := range groups() {
		root.AddCommand(g.commands...)
		var lines string
		var names []string
		for _, c := range g.commands {
			lines += fmt.Sprintf("  %-13s%s\n", c.Name(), c.Short)
			names = append(names, c.Name())
		}
		all.WriteString(g.title + ":\n" + lines + "\n")
		if g.brief {
			fmt.Fprintf(&brief, "  %-18s%s\n", g.title, strings.Join(names, ", "))
		} else {
			detailed.WriteString(g.title + ":\n" + lines + "\n")
		}
	}
	root.AddCommand(&cobra.Command{Use: "commands", Short: "All commands", Long: all.String()})
	defaultUsage := root.UsageFunc()
	root.SetUsageFunc(func(c *cobra.Command) error {
		if c != root {
			return defaultUsage(c)
		}
		_, err := fmt.Fprintf(c.OutOrStderr(), "Examples:\n%s\n\n%sOther commands (described by 'chaos help "+
			"commands'):\n%s\n'chaos COMMAND --help' shows flags and examples. See also 'chaos version' and 'chaos "+
			"completion'.\n",
			c.Example, detailed.String(), brief.String())
		return err
	})
}

// unknownCommand returns an error with a suggestion if the first argument is not a command.
func unknownCommand(root *cobra.Command, args []string) error {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	// Find succeeds if args is empty, so args[0] exists wherever it is used.
	if _, _, err := root.Find(args); err == nil || strings.HasPrefix(args[0], "-") || strings.HasPrefix(args[0], "__") {
		return nil //nolint:nilerr // cobra handles bad flags and its hidden completion commands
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

// nearestCommands returns the commands that word may be a misspelling of. An anagram is preferred, because the
// edit distance counts two swapped letters as two typos.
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
