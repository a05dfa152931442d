package faults_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
)

var update = flag.Bool("update", false, "rewrite the tables of README.md")

// TestReadmeListsEveryFault compares the tables of README.md with the definitions.
func TestReadmeListsEveryFault(t *testing.T) {
	const begin, end = "<!-- go test ./faults -run TestReadme -update -->\n", "\n<!-- end of the tables -->\n"
	doc, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(doc), begin)
	got, after, found := strings.Cut(rest, end)
	switch want := tables(); {
	case !found:
		t.Fatal("README.md lacks the marks around its tables")
	case *update:
		if err := os.WriteFile("README.md", []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Error("README.md differs from the definitions: run 'go test ./faults -run TestReadme -update'")
	}
}

// tables has a row for each group and kind of target. 'chaos list --faults' prints the parameters.
func tables() string {
	var rows []string
	names := map[string][]string{}
	for _, d := range faults.Definitions() {
		row := fmt.Sprintf("%s | %s", d.Group, cmp.Or(d.On, "nodes"))
		if names[row] == nil {
			rows = append(rows, row)
		}
		names[row] = append(names[row], "`"+d.Name+"`")
	}
	var b strings.Builder
	b.WriteString("\n| group | target | names |\n|---|---|---|\n")
	for _, row := range rows {
		_, _ = fmt.Fprintf(&b, "| %s | %s |\n", row, strings.Join(names[row], ", "))
	}
	return b.String()
}
