package scenarios_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/engine/enginetest"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/cluster"
)

// CONTRIBUTING.md shows the scenario of example_test.go, which compiles and is planned without
// mistakes.
func TestContributingShowsTheExample(t *testing.T) {
	enginetest.Check(t, pauseLeader())
	source, err := os.ReadFile("example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	doc, err := os.ReadFile("../CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, found := strings.Cut(string(source), "// pauseLeader freezes")
	if !found || !strings.Contains(string(doc), "```go\n// pauseLeader freezes"+example+"```") {
		t.Error("CONTRIBUTING.md does not show the scenario of example_test.go")
	}
}

// README.md shows what 'chaos coverage' prints.
func TestReadmeShowsTheCoverage(t *testing.T) {
	rows, err := coverage.Of(scenarios.All())
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	if table := coverage.Table(rows); !strings.Contains(string(b), table) {
		t.Errorf("README.md does not show what 'go run ./cmd/chaos coverage' prints:\n%s", table)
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
