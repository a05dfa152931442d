package scenarios_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/coverage"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
)

const cataloguePage = "../docs/catalogue.md"

var updateCatalogue = flag.Bool("update-catalogue", false, "rewrite the table of scenarios in docs/catalogue.md")

// TestCatalogueListsEveryScenario compares the table of scenarios in the manual with the code.
func TestCatalogueListsEveryScenario(t *testing.T) {
	const (
		command    = "go test ./scenarios -run TestCatalogue -update-catalogue"
		begin, end = "<!-- " + command + " -->\n", "<!-- end of the scenarios -->\n"
	)
	before, rest, _ := strings.Cut(read(t, cataloguePage), begin)
	got, after, found := strings.Cut(rest, end)
	switch want := scenarioTable(); {
	case !found:
		t.Fatalf("%s lacks the markers around its table of scenarios", cataloguePage)
	case *updateCatalogue:
		if err := os.WriteFile(cataloguePage, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s differs from the scenarios: run '%s'", cataloguePage, command)
	}
}

// scenarioTable returns a Markdown table with a row for each family. It has only names, because 'chaos list' prints the
// descriptions.
func scenarioTable() string {
	var families []string
	byDefault, nightly := map[string][]string{}, map[string][]string{} // scenario names by family
	for _, s := range scenarios.All() {
		if !slices.Contains(families, s.Family) {
			families = append(families, s.Family)
		}
		name := "`" + s.Name + "`"
		switch {
		case s.Nightly:
			nightly[s.Family] = append(nightly[s.Family], name)
		case label.IsCore(s):
			byDefault[s.Family] = append(byDefault[s.Family], "**"+name+"**")
		default:
			byDefault[s.Family] = append(byDefault[s.Family], name)
		}
	}
	var table strings.Builder
	table.WriteString("\n| family | default scenarios | nightly scenarios |\n|---|---|---|\n")
	for _, family := range families {
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", family, strings.Join(byDefault[family], ", "),
			strings.Join(nightly[family], ", "))
	}
	return table.String() + "\n"
}

// The manual links to the output of 'chaos coverage', and repeats its list of untested features.
func TestCatalogueShowsTheCoverage(t *testing.T) {
	rows, err := coverage.Of(scenarios.All())
	if err != nil {
		t.Fatal(err)
	}
	table := coverage.Table(rows)
	if read(t, "testdata/coverage.txt") != table {
		t.Errorf("outdated: go run ./cmd/chaos coverage > scenarios/testdata/coverage.txt\n%s", table)
	}
	untested := table[strings.LastIndex(table, "\n\n"):]
	if !strings.Contains(read(t, cataloguePage), untested+"\n") {
		t.Errorf("%s does not list these untested features:%s", cataloguePage, untested)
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

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
