// Package export makes a reproduction of a recorded run that needs nothing of this project: the
// servers' configuration, and a Go test that starts them, repeats the steps, and looks for every
// acknowledged message.
package export

import (
	"bytes"
	_ "embed" // for the files of a reproduction
	"errors"
	"fmt"
	"go/format"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

var (
	//go:embed cluster_test.go.txt
	helpers []byte
	//go:embed ports_test.go.txt
	portHelpers []byte
	//go:embed operator_test.go.txt
	operatorHelpers []byte
	//go:embed files.tmpl
	files string
)

// A bundle may come from anyone, and becomes a program: only plain names get into its code.
var plainName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

var durations = regexp.MustCompile(`^[0-9.]+[a-z]+([0-9.]+[a-z]+)*$`)

// ErrNotServer means that the run did not test nats-server.
var ErrNotServer = errors.New("the run tested membershipd; only runs on nats-server can be exported")

// Reproduction is what the templates show.
type Reproduction struct {
	reports.Proof
	Release string
	Sync    string // of nats-server's configuration; "" for its default
	Nodes   []string
	Missing []string // what the reproduction lacks
	Code    string   // of the test
	Failed  []reports.ClaimResult

	topology cluster.Topology // the zero value if the run has recorded none
	operates bool             // the test does what operators do
}

// New translates a run.
func New(p reports.Proof, h *history.History) (*Reproduction, error) {
	if p.Evidence.Build.Kind != "nats-server" {
		return nil, ErrNotServer
	}
	if p.Evidence.Scenario == "explore" && strings.HasPrefix(p.Evidence.Command, "chaos replay ") {
		return nil, fmt.Errorf("the faults of an explored run cannot be exported; this repeats it: %s",
			oneLine(p.Evidence.Command))
	}
	r := &Reproduction{Proof: p, Release: p.Evidence.Build.Version}
	if sync := p.Evidence.Build.Sync; sync == "always" || durations.MatchString(sync) {
		r.Sync = sync
	}
	r.topology = engine.RecordedTopology(h)
	for _, n := range r.topology.Nodes() {
		r.Nodes = append(r.Nodes, string(n.ID))
	}
	for _, x := range h.Health {
		r.Nodes = append(r.Nodes, x.Node)
	}
	slices.Sort(r.Nodes)
	r.Nodes = slices.Compact(r.Nodes)
	if len(r.Nodes) == 0 || slices.ContainsFunc(r.Nodes, func(n string) bool { return !plainName.MatchString(n) }) {
		return nil, fmt.Errorf("the bundle has no record of a cluster: its nodes are %q", r.Nodes)
	}
	r.Evidence.Doc = oneLine(r.Evidence.Doc)
	r.Failed = p.Failed()
	s := &script{h: h, steps: recordedSteps(h), nodes: r.Nodes, victims: map[string]string{},
		heals: map[string]string{}}
	if p.Evidence.Build.OwnConfig {
		s.missing = append(s.missing,
			"your configuration of the servers, which no report contains: add it to n1.conf and so on")
	}
	s.lay(r.topology)
	s.translate()
	r.Missing, r.Code, r.operates = s.missing, strings.Join(s.lines, "\n"), s.operates
	return r, nil
}

// lay gives the nodes their builds, and sets the spare ones aside.
func (s *script) lay(t cluster.Topology) {
	if len(t.Clusters) > 1 {
		s.lack(fmt.Sprintf("the gateways and leaf links between %d clusters: all nodes form one", len(t.Clusters)))
	}
	for _, n := range t.Nodes() {
		if n.Spare {
			s.add("c.nodes = c.others(%q) // it joins later", n.ID)
		}
		if semver.IsValid(n.Build) {
			s.add("c.use(%q, %q)", n.Build, n.ID)
		} else if n.Build != "" {
			s.lack(fmt.Sprintf("the build %s of %s", n.Build, n.ID))
		}
	}
}

// config is what the configuration of a node shows.
type config struct {
	*Reproduction
	Name     string
	Number   int // from 1
	Tags     []string
	Routes   []int // the numbers of the first members, and the node's own
	Operates bool
}

func (r *Reproduction) config(i int) config {
	own, _ := r.topology.Node(cluster.NodeID(r.Nodes[i]))
	c := config{Reproduction: r, Name: r.Nodes[i], Number: i + 1, Tags: own.Tags, Operates: r.operates}
	for k, id := range r.Nodes {
		if n, _ := r.topology.Node(cluster.NodeID(id)); !n.Spare || k == i {
			c.Routes = append(c.Routes, k+1)
		}
	}
	return c
}

// render executes one of the templates.
func render[T any](name string, data T) ([]byte, error) {
	funcs := template.FuncMap{"add": func(a, b int) int { return a + b }, "text": escapeMarkdown}
	t, err := template.New("").Funcs(funcs).Parse(files)
	if err != nil {
		return nil, fmt.Errorf("parse the templates: %w", err)
	}
	var b bytes.Buffer
	if err := t.ExecuteTemplate(&b, name, data); err != nil {
		return nil, fmt.Errorf("write %s: %w", name, err)
	}
	return b.Bytes(), nil
}

// Write writes the files into a new folder.
func (r *Reproduction) Write(dir string) (err error) {
	all := map[string][]byte{"cluster_test.go": helpers, "ports_test.go": portHelpers}
	if r.operates {
		all["operator_test.go"] = operatorHelpers
	}
	for _, name := range []string{"README.md", "go.mod", "reproduce_test.go"} {
		if all[name], err = render(name, r); err != nil {
			return err
		}
	}
	if all["reproduce_test.go"], err = format.Source(all["reproduce_test.go"]); err != nil {
		return fmt.Errorf("format the test: %w", err)
	}
	for i, n := range r.Nodes {
		if all[n+".conf"], err = render("nats.conf", r.config(i)); err != nil {
			return err
		}
	}
	return writeAll(dir, all)
}

func writeAll(dir string, all map[string][]byte) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for name, content := range all {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
