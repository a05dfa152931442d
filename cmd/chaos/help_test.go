package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestHelpExplainsFewCommandsAndNamesAll(t *testing.T) {
	first, all := inProcess(t, "--help").out, inProcess(t, "help", "commands").out
	explained := 0
	for _, g := range groups() {
		for _, c := range g.commands {
			if strings.Contains(first, c.Short) {
				explained++
			}
			if !regexp.MustCompile(` `+c.Name()+`[ ,\n]`).MatchString(first) || !strings.Contains(all, c.Short) {
				t.Errorf("the help lacks %s", c.Name())
			}
		}
	}
	if explained < 8 || explained > 12 {
		t.Errorf("the first page explains %d commands, want about ten", explained)
	}
}

func TestMisspeltCommands(t *testing.T) {
	for word, want := range map[string]string{
		"rnu": "'run'?", "exploer": "'explore'?", "Check": "'check'?", "verfy": "'verify'?", "track": "'track-record'?",
		"chaos.yaml": "'chaos run chaos.yaml'?", "node-kill": "'chaos run node-kill'?", "frobnicate": "'chaos --help'",
		"chaos.YAML": "'chaos run chaos.YAML'?",
	} {
		if err := unknownCommand(rootCmd(), []string{word, "--json"}); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", word, err, want)
		}
	}
	for _, args := range [][]string{nil, {"run"}, {"help"}, {"completion", "bash"}, {"__complete", "r"}, {"--version"}} {
		if err := unknownCommand(rootCmd(), args); err != nil {
			t.Errorf("%v: %v", args, err)
		}
	}
}
