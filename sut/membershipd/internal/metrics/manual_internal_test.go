package metrics

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
)

var update = flag.Bool("update", false, "rewrite the table of metrics in docs/monitor.md")

// descForm parses [prometheus.Desc.String], which is the only way to read a metric's name, help text and labels.
var descForm = regexp.MustCompile(`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"),.* variableLabels: \{([\w,]*)\}`)

// TestManualListsAllMetrics compares the table in the manual with the help texts. Run it with -update to rewrite the
// table.
func TestManualListsAllMetrics(t *testing.T) {
	const (
		path  = "../../../../docs/monitor.md"
		begin = "<!-- begin generated: go test ./sut/membershipd/internal/metrics -update -->\n"
		end   = "<!-- end generated -->\n"
	)
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s lacks the lines\n%s%s", path, begin, end)
	}
	want := metricsTable(t)
	if *update {
		if err := os.WriteFile(path, []byte(before+begin+want+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Errorf("the table in %s is out of date; run this test with -update", path)
	}
}

// metricsTable returns a Markdown table with a row for each of the daemon's metrics, sorted by name.
func metricsTable(t *testing.T) string {
	t.Helper()
	// Two collectors describe themselves by collecting, so they need sources.
	sources := Sources{
		Store:       func() health.Store { return health.Store{} },
		LeaderMoves: func() map[leadership.Reason]uint64 { return map[leadership.Reason]uint64{leadership.NoLeader: 0} },
	}
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		for _, c := range New().daemonCollectors(sources) {
			c.Describe(descs)
		}
	}()
	var rows []string
	for desc := range descs {
		m := descForm.FindStringSubmatch(desc.String())
		if m == nil {
			t.Errorf("cannot parse %s", desc)
			continue
		}
		help, err := strconv.Unquote(m[2])
		if err != nil {
			t.Errorf("cannot parse the help text of %s: %v", m[1], err)
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s |\n", m[1], strings.ReplaceAll(m[3], ",", ", "), help))
	}
	slices.Sort(rows)
	return "| Metric | Labels | Meaning |\n|---|---|---|\n" + strings.Join(rows, "")
}
