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

// The daemon's Go tests compare the same files with the source. This scenario asks the binary.
const (
	releasedDefaults = "cmd/membershipd/testdata/*/defaults.txt"
	changedDefaults  = "cmd/membershipd/testdata/changed-defaults.txt"

	defaultsMeasured = "the comparison of the defaults"
	flagsCompared    = "flags"
)

var (
	// helpLine takes no description for a value, as in "(default DATA-DIR/internal.nk)".
	helpLine   = regexp.MustCompile(`(?m)^ +(?:-\w, )?--([\w-]+) .*?(?:\(default (".*"|\[.*\]|true|-?\d\S*)\))?$`)
	recordLine = regexp.MustCompile(`(?m)^membershipd serve --([\w-]+) = (".*")$`)
	changeLine = regexp.MustCompile(`(?m)^[ \t]*(membershipd [^#\n]*) -> ("[^#\n]*")`)

	zeros = []string{`""`, `"0"`, `"0s"`, `"false"`, `"[]"`} // the help does not print them
)

func defaultsClaim() reports.Claim {
	return engine.Claim("defaults", "Each flag of 'membershipd serve' has its released default, or a recorded change.",
		check.Measured{Names: []string{defaultsMeasured}, Needs: []check.Bound{check.AtLeast(flagsCompared, 20)},
			Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}})
}

func checkDefaults(ctx context.Context, r *engine.Run) error {
	node, ok := r.Cluster.Nodes()[0].(cluster.Commanded)
	if !ok {
		return errors.New("the backend runs no commands")
	}
	help, _, err := node.Command(ctx, "serve", "--help") // a failure lists too few flags
	if err != nil {
		return err
	}
	changes, compared, err := unrecorded(help, sourceTree(r))
	if err != nil {
		return fmt.Errorf("read the recorded defaults: %w", err)
	}
	detail := ""
	if len(changes) > 0 {
		detail = fmt.Sprintf("%s; if you mean that, add it to %s", strings.Join(changes, "; "), changedDefaults)
	}
	r.Measure(defaultsMeasured, detail, map[string]any{check.FigureFailed: len(changes) > 0, flagsCompared: compared})
	return nil
}

// sourceTree returns the first with records: the folder of the build, the clone, or the source inside chaos.
func sourceTree(r *engine.Run) fs.FS {
	for _, dir := range []string{r.Build.Source, r.Settings.Source} {
		if _, err := os.Stat(filepath.Join(dir, changedDefaults)); dir != "" && err == nil {
			return os.DirFS(dir)
		}
	}
	return program.Contained()
}

// unrecorded returns the lines that changedDefaults lacks, and how many defaults it has compared.
func unrecorded(help string, tree fs.FS) (changes []string, compared int, _ error) {
	if tree == nil {
		return nil, 0, program.ErrNoSource
	}
	list, err := fs.ReadFile(tree, changedDefaults)
	if err != nil {
		return nil, 0, err
	}
	meant, shown := map[string]string{}, defaultsIn(help)
	for _, m := range changeLine.FindAllStringSubmatch(string(list), -1) {
		meant[m[1]] = m[2]
	}
	releases, _ := fs.Glob(tree, releasedDefaults) // the pattern is well-formed
	for _, file := range releases {
		text, err := fs.ReadFile(tree, file)
		if err != nil {
			return nil, 0, err
		}
		for _, m := range recordLine.FindAllStringSubmatch(string(text), -1) {
			line, flag, was := m[0], m[1], m[2]
			is, visible := shown[flag]
			if !visible {
				continue
			}
			if was == `"true"` && is == `""` {
				is = `"false"`
			}
			if compared++; !sameDefault(is, was) && !sameDefault(is, meant[line]) {
				changes = append(changes, line+" -> "+is)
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
		if shown[m[1]] = m[2]; !strings.HasPrefix(m[2], `"`) {
			shown[m[1]] = strconv.Quote(m[2])
		}
	}
	return shown
}

func sameDefault(a, b string) bool {
	return a == b || slices.Contains(zeros, a) && slices.Contains(zeros, b)
}
