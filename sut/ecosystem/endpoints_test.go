package ecosystem_test

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/sut/cluster/observe"
)

// controlDocument describes the control API, with a table row for each endpoint.
const controlDocument = "../../docs/control-api.md"

// firstCells returns the code in the first cell of each table row of a manual page, if it matches pattern.
func firstCells(t *testing.T, page, pattern string) (cells []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?m)^\\| `("+pattern+")` \\|").FindAllSubmatch(text, -1) {
		cells = append(cells, string(m[1]))
	}
	if len(cells) == 0 {
		t.Fatalf("%s has no table row that matches %s", page, pattern)
	}
	return cells
}

func TestNodesServeTheRoutesOfTheManual(t *testing.T) {
	base := strings.TrimSuffix(converged(t).Nodes()[0].Endpoints().Live, "/livez")
	for _, route := range firstCells(t, "../../docs/monitor.md", "/[a-z]+") {
		code, _, err := observe.Get(t.Context(), base+route)
		if err != nil || code != http.StatusOK && code != http.StatusServiceUnavailable {
			t.Errorf("the manual has the route %s: %d, %v", route, code, err)
		}
	}
}

func TestNodesListenOnTheSubjectsOfTheManual(t *testing.T) {
	have := converged(t).subjects(t)
	for _, name := range firstCells(t, controlDocument, `[a-z]+\.[a-z]+`) {
		for _, subject := range []string{"unibus.v1." + name, "unibus.v1." + name + ".NODE"} {
			if !slices.Contains(have, subject) {
				t.Errorf("the manual has the subject %s, on which the node does not listen", subject)
			}
		}
	}
}

// subjects are those at which the control API listens.
func (b *bus) subjects(t *testing.T) (all []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	m, err := b.dial(t, 0).Request(ctx, "$SRV.INFO.unibus", nil)
	if err != nil {
		t.Fatal(err)
	}
	var info micro.Info
	if err := json.Unmarshal(m.Data, &info); err != nil {
		t.Fatal(err)
	}
	for _, e := range info.Endpoints {
		all = append(all, strings.Replace(e.Subject, "."+info.Metadata["node"], ".NODE", 1))
	}
	return all
}
