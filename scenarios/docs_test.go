package scenarios_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/cluster"
)

// README.md links to what 'chaos coverage' prints, and shows what is not tested.
func TestReadmeShowsTheCoverage(t *testing.T) {
	rows, err := coverage.Of(scenarios.All())
	if err != nil {
		t.Fatal(err)
	}
	table := coverage.Table(rows)
	if read(t, "testdata/coverage.txt") != table {
		t.Errorf("outdated: go run ./cmd/chaos coverage > scenarios/testdata/coverage.txt\n%s", table)
	}
	_, untested, _ := strings.Cut(table, "\n\n")
	if !strings.Contains(read(t, "README.md"), untested+"\n") {
		t.Errorf("README.md does not say:\n%s", untested)
	}
}

func TestTheFirstPageShowsARealSpec(t *testing.T) {
	_, shown, _ := strings.Cut(read(t, "../README.md"), "quorumloss_test.go):\n\n```go\n")
	shown, _, _ = strings.Cut(shown, "```")
	if shown == "" {
		t.Fatal("the README shows no spec")
	}
	spec := read(t, "suite/quorumloss_test.go")
	for line := range strings.Lines(strings.ReplaceAll(shown, "// ...", "")) {
		if !strings.Contains(spec, strings.TrimSpace(line)) {
			t.Errorf("the spec lacks this line of the README: %s", line)
		}
	}
}

// The map at the top of README.md has every folder, and no folder or file that does not exist.
func TestReadmeMapsTheFolder(t *testing.T) {
	code := regexp.MustCompile("(?s)```.*?```")
	_, tree, _ := strings.Cut(code.FindString(read(t, "README.md")), "scenarios/\n")
	mapped := map[string]bool{}
	for _, name := range regexp.MustCompile(`[\w/]+(/|\.go)`).FindAllString(tree, -1) {
		if _, err := os.Stat(name); err != nil {
			t.Errorf("the map in README.md: %v", err)
		}
		top, _, _ := strings.Cut(name, "/")
		mapped[top] = true
	}
	sources, err := fs.Glob(os.DirFS("."), "*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, source := range sources {
		if !mapped[path.Dir(source)] {
			t.Fatalf("the map in README.md lacks %s/", path.Dir(source))
		}
	}
}

// Each open finding has a row with its cause.
func TestOpenFindingsAreExplained(t *testing.T) {
	for name, findings := range map[string]string{"regress/OPEN.md": "testdata/open/*.json",
		"regress/testdata/untraced/README.md": "*.json"} {
		files, err := fs.Glob(os.DirFS(path.Dir(name)), findings)
		if err != nil {
			t.Fatal(err)
		}
		page := read(t, name)
		for _, file := range files {
			if !strings.Contains(page, "]("+file+") | ") {
				t.Errorf("%s has no row for %s", name, file)
			}
		}
	}
}

// README.md names every scenario and seeded bug.
func TestReadmeIsComplete(t *testing.T) {
	named := namesIn(t, "README.md")
	for _, b := range regress.SeededBugs() {
		if !named[b.Name] {
			t.Errorf("README.md has no row for the seeded bug %s", b.Name)
		}
	}
	for _, s := range scenarios.All() {
		if !named[s.Name] {
			t.Errorf("README.md does not name the scenario %s", s.Name)
		}
	}
}

// In each table of GUARANTEES.md that ends with the column "scenario", a row names scenarios or families
// that exist, or says that it has none. It marks those that plain 'make chaos' does not run.
func TestGuaranteesNameScenarios(t *testing.T) {
	all := scenarios.All()
	byDefault := func(s engine.Scenario) bool { return !s.Nightly }
	tables := regexp.MustCompile(`\| scenario \|\n.*\n((?:\|.*\n)+)`).
		FindAllStringSubmatch(read(t, "../GUARANTEES.md"), -1)
	if len(tables) == 0 {
		t.Fatal("GUARANTEES.md has no table with scenarios")
	}
	for _, table := range tables {
		for row := range strings.Lines(table[1]) {
			cell := strings.Trim(row[strings.LastIndex(row, " | ")+1:], " |\n")
			if strings.HasPrefix(cell, "none") {
				continue
			}
			for entry := range strings.SplitSeq(cell, ", ") {
				name, marked := strings.CutSuffix(entry, " (nightly)")
				named, err := scenarios.Select(all, strings.Trim(name, "`"), true)
				if err != nil {
					t.Errorf("GUARANTEES.md: %v", err)
				} else if nightly := !slices.ContainsFunc(named, byDefault); marked != nightly {
					t.Errorf("GUARANTEES.md: %s has the mark (nightly): %t, want %t", name, marked, nightly)
				}
			}
		}
	}
}

var quoted = regexp.MustCompile("`([a-z0-9-]+)`")

// namesIn returns the names in backticks. A line lists variants by the end of their names:
// `gray-network` `-follower` names gray-follower, and `partition` `-bridge` partition-bridge.
func namesIn(t *testing.T, page string) map[string]bool {
	t.Helper()
	named := map[string]bool{}
	for line := range strings.Lines(read(t, page)) {
		var full string
		for _, m := range quoted.FindAllStringSubmatch(line, -1) {
			if m[1][0] != '-' {
				full = m[1]
				named[full] = true
				continue
			}
			named[full+m[1]] = true
			if i := strings.LastIndexByte(full, '-'); i > 0 {
				named[full[:i]+m[1]] = true
			}
		}
	}
	return named
}

// The page of the bugs gives each one the releases that the track record runs, and counts them right.
func TestPageOfTheBugsIsTrue(t *testing.T) {
	page := read(t, "regress/README.md")
	var release, daemon, control int
	var bugs []regress.PublishedBug
	if err := regress.WithAll(func(all []regress.PublishedBug) error { bugs = all; return nil }); err != nil {
		t.Fatal(err)
	}
	for _, b := range bugs {
		row := regexp.MustCompile(`(?m)^\| ([^|]*[^|\w-])?` + b.ID + `[^\w-].*`).FindString(page)
		cells := strings.Split(row, " | ")
		if len(cells) < 3 {
			t.Errorf("regress/README.md has no row for %s", b.ID)
			continue
		}
		want := [][]string{b.Affected}
		switch {
		case len(b.Fixed) == 0:
			control++
		case strings.HasPrefix(b.Fixed[0], "v"):
			release++
			want = append(want, b.Fixed)
		default:
			daemon++
		}
		for i, releases := range want {
			cell := strings.ReplaceAll(strings.Join(releases, ", "), "v", "")
			if 2+i >= len(cells) || strings.TrimSuffix(cells[2+i], " |") != cell {
				t.Errorf("the row of %s lacks the cell %q: %s", b.ID, cell, row)
			}
		}
	}
	for _, want := range []string{
		fmt.Sprintf("reproduces %d failures", release+daemon+control), fmt.Sprintf("| %d | another release", release),
		fmt.Sprintf("| %d | membershipd", daemon), fmt.Sprintf("| %d | the same release", control),
	} {
		if !strings.Contains(page, want) {
			t.Errorf("regress/README.md does not say %q", want)
		}
	}
}

// The page of explore has a row for each of its faults and workloads.
func TestPageOfExploreIsComplete(t *testing.T) {
	named := namesIn(t, "explore/SEARCH.md")
	usual, optional := explore.Workloads(cluster.Membershipd)
	verbs, more := explore.Verbs()
	for _, name := range slices.Concat(verbs, more, usual, optional) {
		if !named[name] {
			t.Errorf("explore/SEARCH.md does not name %s", name)
		}
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
