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

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/history"
)

var (
	//go:embed cluster_test.go.txt
	helpers []byte
	//go:embed files.tmpl
	files string
)

// A bundle may come from anyone, and becomes a program: only plain names get into its code.
var plainName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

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
	for _, x := range h.Health {
		if !slices.Contains(r.Nodes, x.Node) {
			r.Nodes = append(r.Nodes, x.Node)
		}
	}
	slices.Sort(r.Nodes)
	if len(r.Nodes) == 0 || slices.ContainsFunc(r.Nodes, func(n string) bool { return !plainName.MatchString(n) }) {
		return nil, fmt.Errorf("the bundle has no record of a cluster: its nodes are %q", r.Nodes)
	}
	r.Evidence.Doc = oneLine(r.Evidence.Doc)
	r.Failed = p.Failed()
	s := &script{h: h, nodes: r.Nodes, victims: map[string]string{}, kinds: map[string]string{}}
	if p.Evidence.Build.OwnConfig {
		s.missing = append(s.missing,
			"your configuration of the servers, which no report contains: add it to n1.conf and so on")
	}
	s.translate()
	r.Missing, r.Code = s.missing, strings.Join(s.lines, "\n")
	return r, nil
}

// Write writes the files into a new folder.
func (r *Reproduction) Write(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	t, err := template.New("").Funcs(template.FuncMap{"add": func(a, b int) int { return a + b }}).Parse(files)
	if err != nil {
		return fmt.Errorf("parse the templates: %w", err)
	}
	render := func(name string, data any) ([]byte, error) {
		var b bytes.Buffer
		if err := t.ExecuteTemplate(&b, name, data); err != nil {
			return nil, fmt.Errorf("write %s: %w", name, err)
		}
		return b.Bytes(), nil
	}
	all := map[string][]byte{"cluster_test.go": helpers}
	for _, name := range []string{"README.md", "go.mod", "reproduce_test.go"} {
		if all[name], err = render(name, r); err != nil {
			return err
		}
	}
	if all["reproduce_test.go"], err = format.Source(all["reproduce_test.go"]); err != nil {
		return fmt.Errorf("format the test: %w", err)
	}
	for i, n := range r.Nodes {
		data := struct {
			*Reproduction
			Name   string
			Number int
		}{r, n, i + 1}
		if all[n+".conf"], err = render("nats.conf", data); err != nil {
			return err
		}
	}
	for name, content := range all {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
