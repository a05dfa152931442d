package experiment

import (
	"cmp"
	_ "embed" // for init.yaml
	"fmt"
	"io"
	"strings"
	"text/template"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

//go:embed init.yaml
var initFile string

// Yours is what a new experiment is about. "" means nothing, and for the server a release.
type Yours struct {
	Server string // see [Cluster]
	Config string // path of its configuration
	App    string // command line of the application

	// Cluster, Objects, Load and Apps are YAML. Each replaces the examples of its section.
	Cluster, Objects, Load, Apps string
	Stream                       string // that Load publishes to, and faults aim at
	AppStart                     string // see [Checks]
	Unjudged                     string // the same, with commas
}

// Template writes an experiment.
func Template(w io.Writer, y Yours) error {
	t, err := template.New("chaos.yaml").Funcs(template.FuncMap{"comment": comment}).Parse(initFile)
	if err != nil {
		return fmt.Errorf("parse the template: %w", err)
	}
	y.Server = cmp.Or(y.Server, program.LatestServer)
	data := struct {
		Yours
		Workloads, Actions []string
	}{Yours: y}
	for _, d := range load.All() {
		if d.RunsOn(cluster.NATSServer) {
			data.Workloads = append(data.Workloads, d.Name)
		}
	}
	for _, d := range faults.Definitions() {
		if d.Group == "operator" {
			data.Actions = append(data.Actions, d.Name)
		}
	}
	return t.Execute(w, data)
}

// comment lists words in the lines of a comment.
func comment(words []string) string {
	const indent, width = "#  ", 100
	lines := []string{indent}
	for _, word := range words {
		if len(lines[len(lines)-1])+len(word) >= width {
			lines = append(lines, indent)
		}
		lines[len(lines)-1] += " " + word
	}
	return strings.Join(lines, "\n")
}
