package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/manual"
	"github.com/unibus/unibus/cmd/internal/surface"
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/bench"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/cluster"
)

// TestKeepsWhatReleasesOffered compares with testdata/RELEASE/*.list, which are made from the
// release's program and Makefile, and never change. testdata/not-kept.txt has the exceptions.
func TestKeepsWhatReleasesOffered(t *testing.T) {
	lists, err := filepath.Glob("testdata/*/*.list")
	if err != nil || len(lists) == 0 {
		t.Fatalf("no lists of releases: %v", err)
	}
	const exceptions = "testdata/not-kept.txt"
	notKept, err := surface.Missing(exceptions, nil)
	if err != nil {
		t.Fatal(err)
	}
	root := rootCmd()
	root.InitDefaultVersionFlag()
	have := slices.Concat(surface.Commands(root), shorthands(root), offeredByMake(t), offeredNames())
	var gone []string
	for _, list := range lists {
		missing, err := surface.Missing(list, have)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range slices.DeleteFunc(missing, stillAccepted) {
			if gone = append(gone, line); !slices.Contains(notKept, line) {
				t.Errorf("%s: %q is gone or changed", list, line)
			}
		}
	}
	for _, line := range notKept {
		if !slices.Contains(gone, line) {
			t.Errorf("%s: %q needs no exception", exceptions, line)
		}
	}
}

func shorthands(cmd *cobra.Command) (lines []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Shorthand != "" {
			lines = append(lines, "shorthand "+cmd.CommandPath()+" -"+f.Shorthand+" --"+f.Name)
		}
	})
	for _, sub := range cmd.Commands() {
		lines = append(lines, shorthands(sub)...)
	}
	return lines
}

// offeredByMake lists the targets, and the variables that are used for more than a warning.
func offeredByMake(t *testing.T) (lines []string) {
	t.Helper()
	makefile, err := manual.Makefile(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`(?m)^.*\$\(warning .*$`).ReplaceAllString(makefile, "")
	for kind, pattern := range map[string]string{"target": `(?m)^([a-z-]+):`, "variable": `\$\(([A-Z_]+)\)`} {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			lines = append(lines, kind+" "+m[1])
		}
	}
	return lines
}

func offeredNames() (lines []string) {
	add := func(kind string, names ...string) {
		for _, name := range names {
			lines = append(lines, kind+" "+name)
		}
	}
	for _, b := range regress.PublishedBugs() {
		add("bug", b.ID)
	}
	for _, b := range regress.SeededBugs() {
		add("seeded-bug", b.Name)
	}
	for _, load := range bench.Names() {
		add("bench", load[0])
	}
	usual, optional := explore.Workloads(cluster.Membershipd)
	add("explore-workload", slices.Concat(usual, optional)...)
	add("explore-fault", explore.Kinds()...)
	add("explore-stage", explore.Stages()...)
	verbs, named := explore.Verbs()
	add("explore-verb", slices.Concat(verbs, named, explore.AppVerbs())...)
	add("explore-topology", explore.Topologies()...)
	add("explore-setting", explore.Settings()...)
	add("explore-feature", explore.Features()...)
	add("bench-row", bench.SizeRows()...)
	return lines
}

// stillAccepted looks up the names that may have aliases, as the commands do.
func stillAccepted(line string) bool {
	switch kind, name, _ := strings.Cut(line, " "); kind {
	case "bench":
		return name == "traffic" || len(bench.TimedFaults(name)) > 0 // see TestFormerFlagsSetTheNewOnes
	case "scenario":
		found, err := scenarios.Select(scenarios.All(), name, false)
		return err == nil && len(found) == 1 && found[0].Name == scenarios.CurrentName(name)
	case "family":
		_, err := scenarios.Select(scenarios.All(), name, false)
		return err == nil
	case "explore-workload":
		return explore.Options{Workloads: []string{name}}.Check() == nil
	case "fault":
		_, ok := faults.Lookup(name)
		return ok
	}
	return false
}
