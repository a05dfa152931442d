package faults_test

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
)

var update = flag.Bool("update", false, "rewrite the table of faults in docs/catalogue.md")

// TestCatalogueListsEveryFault compares the table of faults in the manual with the definitions.
func TestCatalogueListsEveryFault(t *testing.T) {
	const (
		page       = "../docs/catalogue.md"
		command    = "go test ./faults -run TestCatalogue -update"
		begin, end = "<!-- " + command + " -->\n", "<!-- end of the faults -->\n"
	)
	doc, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(doc), begin)
	got, after, found := strings.Cut(rest, end)
	switch want := faultTable(); {
	case !found:
		t.Fatalf("%s lacks the markers around its table of faults", page)
	case *update:
		if err := os.WriteFile(page, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s differs from the definitions: run '%s'", page, command)
	}
}

// faultTable returns a Markdown table with a row for each fault. The faults of a group are adjacent.
func faultTable() string {
	var groups []string
	rows := map[string]string{}
	for _, d := range faults.Definitions() {
		if !slices.Contains(groups, d.Group) {
			groups = append(groups, d.Group)
		}
		var parameters []string
		for _, p := range d.Parameters() {
			parameters = append(parameters, "`"+p.Name+"`")
		}
		rows[d.Group] += fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", d.Name, d.Group, cmp.Or(d.On, "nodes"), d.Doc,
			strings.Join(parameters, ", "))
	}
	var b strings.Builder
	b.WriteString("\n| fault | group | target | what it does | parameters |\n|---|---|---|---|---|\n")
	for _, group := range groups {
		b.WriteString(rows[group])
	}
	return b.String() + "\n"
}
