package checkup

import (
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// recorded reads what the servers of a real cluster answered, as if all answers had come at once.
func recorded(t *testing.T, name string) *snapshot {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name+".json"))
	if err != nil {
		t.Fatal(err)
	}
	var servers map[string]map[string]json.RawMessage
	if err := json.Unmarshal(b, &servers); err != nil {
		t.Fatal(err)
	}
	s := &snapshot{Access: serversAccess}
	for server, endpoints := range servers {
		if err := s.addRecorded(endpoints); err != nil {
			t.Fatalf("%s: %v", server, err)
		}
	}
	s.settle(t.Context())
	s.recorded = false
	return s
}

const (
	healthy  = "healthy-2.15.3"
	defaults = "defaults-2.10.22"
)

// node and stream return parts of a snapshot to change.
func (s *snapshot) node(name string) *node {
	return &s.Nodes[slices.IndexFunc(s.Nodes, func(n node) bool { return n.Name == name })]
}

func (s *snapshot) stream(name string) *stream {
	return &s.Streams[slices.IndexFunc(s.Streams, func(st stream) bool { return st.Config.Name == name })]
}

// later makes a second look, at which nothing has changed but what f changes.
func (s *snapshot) later(t *testing.T, f func(*snapshot)) {
	before := recorded(t, healthy)
	before.Streams = slices.Clone(s.Streams)
	for i := range before.Streams {
		before.Streams[i].ReportedReplicas = slices.Clone(before.Streams[i].ReportedReplicas)
	}
	s.before = before
	f(s)
}

// checkCase changes what a real cluster answered, and says what the checks must then find.
type checkCase struct {
	name, facts string
	change      func(*snapshot)
	finds       []string // identifiers, the worst first
	says        string   // in a finding
}

func TestChecks(t *testing.T) {
	cases := slices.Concat(clusterCases(), streamCases(t), interestCases(t), settingCases())
	seen := map[string]bool{}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s := recorded(t, cmp.Or(c.facts, healthy))
			if c.change != nil {
				c.change(s)
			}
			findings, _ := judge(s, nil)
			var ids, text []string
			for _, f := range findings {
				ids, seen[f.ID] = append(ids, f.ID), true
				text = append(text, f.Problem+"\n"+strings.Join(f.Evidence, "\n")+"\n"+f.Fix)
				if f.Problem == "" || f.Fix == "" || f.Severity == "" || len(f.Evidence) == 0 {
					t.Errorf("incomplete: %+v", f)
				}
			}
			if !slices.Equal(ids, c.finds) || !strings.Contains(strings.Join(text, "\n"), c.says) {
				t.Errorf("finds %q, want %q with %q:\n%s", ids, c.finds, c.says, strings.Join(text, "\n\n"))
			}
		})
	}
	for _, id := range IDs() {
		if !seen[id] {
			t.Errorf("no case makes %s find anything", id)
		}
	}
}

func TestManualListsTheChecks(t *testing.T) {
	b, err := os.ReadFile("../../docs/check.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(b), "\n## The checks\n")
	var listed []string
	for line := range strings.Lines(section) {
		if rest, ok := strings.CutPrefix(line, "| `"); ok && !strings.HasPrefix(rest, "--") {
			id, _, _ := strings.Cut(rest, "`")
			listed = append(listed, id)
		}
	}
	slices.Sort(listed)
	if !slices.Equal(listed, slices.Sorted(slices.Values(IDs()))) {
		t.Errorf("docs/check.md lists\n%q, and the checks are\n%q", listed, IDs())
	}
}
