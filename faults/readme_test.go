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

func tables() string {
	var groups []string
	rows := map[string]string{}
	for _, d := range faults.Definitions() {
		if rows[d.Group] == "" {
			groups = append(groups, d.Group)
		}
		var params []string
		for _, p := range d.Parameters() {
			params = append(params, "`"+strings.Replace(p.String(), ":", "`:", 1))
		}
		rows[d.Group] += fmt.Sprintf("| `%s` | %s | %s | %s |\n", d.Name, cmp.Or(d.On, "nodes"), d.Doc,
			strings.Join(params, "<br>"))
	}
	var b strings.Builder
	for _, g := range groups {
		_, _ = fmt.Fprintf(&b, "\n### %s%s\n\n| name | target | what it does | parameters |\n|---|---|---|---|\n%s",
			strings.ToUpper(g[:1]), g[1:], rows[g])
	}
	return strings.ReplaceAll(b.String(), "*", `\*`)
}
