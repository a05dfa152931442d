package cost

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file checks that no flag of 'membershipd serve' has changed its default unnoticed. It compares the binary's
// help text with the defaults recorded for each release. A difference is allowed only if changed-defaults.txt lists
// it.
//
// A release's file has lines of the form `membershipd serve --FLAG = "VALUE"`. An accepted change repeats such a line,
// followed by ` -> "NEW VALUE"`. Values stay quoted throughout this file.

// The daemon's Go tests compare the same files with the source code. This scenario checks the binary.
const (
	releasedDefaultsGlob = "cmd/membershipd/testdata/*/defaults.txt"
	changedDefaultsFile  = "cmd/membershipd/testdata/changed-defaults.txt"

	defaultsMeasured = "the comparison of the defaults"
	flagsCompared    = "flags"
)

var (
	// helpLine matches a flag and its default in the help text. It accepts only literal values as defaults, and not a
	// description such as "(default DATA-DIR/internal.nk)".
	helpLine   = regexp.MustCompile(`(?m)^ +(?:-\w, )?--([\w-]+)[ \[].*?(?:\(default (".*"|\[.*\]|true|-?\d\S*)\))?$`)
	recordLine = regexp.MustCompile(`(?m)^membershipd serve --([\w-]+) = (".*")$`)
	changeLine = regexp.MustCompile(`(?m)^[ \t]*(membershipd [^#\n]*) -> ("[^#\n]*")`)

	zeroValues = []string{`""`, `"0"`, `"0s"`, `"false"`, `"[]"`} // defaults that the help text omits
)

func defaultsClaim() reports.Claim {
	return engine.Claim("defaults",
		"Each flag of 'membershipd serve' has the same default as in earlier releases, unless the change is recorded.",
		check.Measured{Names: []string{defaultsMeasured}, Needs: []check.Bound{check.AtLeast(flagsCompared, 20)},
			Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}})
}

func checkDefaults(ctx context.Context, r *engine.Run) error {
	node, ok := r.Cluster.Nodes()[0].(cluster.Commanded)
	if !ok {
		return errors.New("cannot read the flag defaults: the backend cannot run commands on a node")
	}
	help, _, err := node.Command(ctx, "serve", "--help") // if the command fails, too few flags are compared
	if err != nil {
		return err
	}
	changes, compared, err := unrecordedChanges(help, sourceTree(r))
	if err != nil {
		return fmt.Errorf("read the recorded defaults: %w", err)
	}
	detail := ""
	if len(changes) > 0 {
		detail = fmt.Sprintf("%s; if you mean that, add it to %s", strings.Join(changes, "; "), changedDefaultsFile)
	}
	r.Measure(defaultsMeasured, detail, map[string]any{check.FigureFailed: len(changes) > 0, flagsCompared: compared})
	return nil
}

// sourceTree returns the first source tree that has the recorded defaults: the build's source directory, the clone
// in which the harness runs, or the source embedded in the chaos binary.
func sourceTree(r *engine.Run) fs.FS {
	for _, dir := range []string{r.Build.Source, r.Settings.Source} {
		if _, err := os.Stat(filepath.Join(dir, changedDefaultsFile)); dir != "" && err == nil {
			return os.DirFS(dir)
		}
	}
	return program.Contained()
}

// unrecordedChanges compares the defaults in a help text with the released defaults in tree. It returns the lines
// that must be added to [changedDefaultsFile], and the number of defaults that it compared.
func unrecordedChanges(help string, tree fs.FS) (changes []string, compared int, _ error) {
	if tree == nil {
		return nil, 0, program.ErrNoSource
	}
	list, err := fs.ReadFile(tree, changedDefaultsFile)
	if err != nil {
		return nil, 0, err
	}
	accepted := map[string]string{} // the new default, by the release's line
	shown := defaultsIn(help)
	for _, m := range changeLine.FindAllStringSubmatch(string(list), -1) {
		accepted[m[1]] = m[2]
	}
	releases, _ := fs.Glob(tree, releasedDefaultsGlob) // the pattern is well-formed
	for _, file := range releases {
		text, err := fs.ReadFile(tree, file)
		if err != nil {
			return nil, 0, err
		}
		for _, m := range recordLine.FindAllStringSubmatch(string(text), -1) {
			line, flag, released := m[0], m[1], m[2]
			current, visible := shown[flag]
			if !visible {
				continue
			}
			if released == `"true"` && current == `""` { // the help text omits a default of false
				current = `"false"`
			}
			compared++
			if !sameDefault(current, released) && !sameDefault(current, accepted[line]) {
				changes = append(changes, line+" -> "+current)
			}
		}
	}
	slices.Sort(changes)
	return slices.Compact(changes), compared, nil
}

// defaultsIn returns the quoted default of each flag in a help text.
func defaultsIn(help string) map[string]string {
	shown := map[string]string{}
	for _, m := range helpLine.FindAllStringSubmatch(help, -1) {
		flag, value := m[1], m[2]
		if !strings.HasPrefix(value, `"`) {
			value = strconv.Quote(value)
		}
		shown[flag] = value
	}
	return shown
}

func sameDefault(a, b string) bool {
	return a == b || slices.Contains(zeroValues, a) && slices.Contains(zeroValues, b)
}
