package explore

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
)

var update = flag.Bool("update", false, "rewrite the table of faults in docs/explore.md")

func TestEveryFaultHasATreatment(t *testing.T) {
	rows := map[string]int{}
	for _, row := range verbTreatments {
		rows[row.verb]++
	}
	for _, verb := range slices.Concat(Verbs()) {
		if rows[verb] != 1 {
			t.Errorf("%s has %d rows in scenarios/explore/verbs.go; it needs one, such as {%[1]q, whenNamed}",
				verb, rows[verb])
		}
		delete(rows, verb)
	}
	for verb := range rows {
		t.Errorf("%s has a row in scenarios/explore/verbs.go, but exploration cannot draw it", verb)
	}
}

func TestSearchPageListsEveryFault(t *testing.T) {
	const page = "../../docs/explore.md"
	const begin, end = "<!-- go test ./scenarios/explore -run EveryFault -update -->\n", "\n<!-- end of the table -->\n"
	before, rest, _ := strings.Cut(string(must(os.ReadFile(page))(t)), begin)
	got, after, found := strings.Cut(rest, end)
	switch want := tableOfVerbs(); {
	case !found:
		t.Fatal("docs/explore.md lacks the marks around its table of faults")
	case *update:
		if err := os.WriteFile(page, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Error("docs/explore.md differs from verbs.go: run 'go test ./scenarios/explore -run EveryFault -update'")
	}
}

// tableOfVerbs has a row for each group of faults.
func tableOfVerbs() string {
	var groups []string
	byGroup := func(verbs []string) map[string][]string {
		names := map[string][]string{}
		for _, verb := range verbs {
			d, _ := faults.Lookup(verb)
			if !slices.Contains(groups, d.Group) {
				groups = append(groups, d.Group)
			}
			names[d.Group] = append(names[d.Group], "`"+verb+"`")
		}
		return names
	}
	usual, optional := Verbs()
	always, named := byGroup(usual), byGroup(optional)
	var b strings.Builder
	b.WriteString("\n| Group | Used by default | Used only if `--faults` names them |\n|---|---|---|\n")
	for _, g := range groups {
		_, _ = fmt.Fprintf(&b, "| %s | %s | %s |\n", g, strings.Join(always[g], ", "), strings.Join(named[g], ", "))
	}
	return b.String()
}
