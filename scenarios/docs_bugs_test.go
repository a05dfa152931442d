package scenarios_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
)

// In docs/guarantees.md, a guarantee is a paragraph that begins in bold, or a row of a table whose last column is
// "Tested by". Each guarantee names scenarios or families that exist, or says that it has none. It marks the scenarios
// that plain 'make chaos' does not run.
func TestGuaranteesNameScenarios(t *testing.T) {
	testedBy := regexp.MustCompile(`Tested by (.*)\.$`)
	var lists []string
	for paragraph := range strings.SplitSeq(read(t, "../docs/guarantees.md"), "\n\n") {
		lines := strings.Split(strings.TrimSpace(paragraph), "\n")
		text := strings.Join(lines, " ")
		switch {
		case strings.HasSuffix(lines[0], "| Tested by |"):
			for _, row := range lines[2:] {
				lists = append(lists, strings.Trim(row[strings.LastIndex(row, " | "):], " |"))
			}
		case testedBy.MatchString(text):
			lists = append(lists, testedBy.FindStringSubmatch(text)[1])
		case strings.HasPrefix(text, "**") && !strings.Contains(text, "No scenario tests"):
			t.Errorf("this guarantee does not say which scenarios test it: %s", lines[0])
		}
	}
	if len(lists) == 0 {
		t.Fatal("docs/guarantees.md names no scenarios")
	}
	all := scenarios.All()
	byDefault := func(s engine.Scenario) bool { return !s.Nightly }
	for _, list := range lists {
		if list == "none" {
			continue
		}
		for entry := range strings.SplitSeq(strings.ReplaceAll(list, " and ", ", "), ", ") {
			name, marked := strings.CutSuffix(entry, " (nightly)")
			named, err := scenarios.Select(all, strings.Trim(name, "`"), true)
			if err != nil {
				t.Errorf("docs/guarantees.md: %v", err)
			} else if nightly := !slices.ContainsFunc(named, byDefault); marked != nightly {
				t.Errorf("docs/guarantees.md: %s has the mark (nightly): %t, want %t", name, marked, nightly)
			}
		}
	}
}
