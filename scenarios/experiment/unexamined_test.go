package experiment_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/cluster"
)

// readWith reads an experiment that names one exported file below a key.
func readWith(t *testing.T, key, exported string) (*experiment.File, error) {
	t.Helper()
	path := write(t, "faults: [{fault: kill}]\n"+key+": [x.json]\n")
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "x.json"), []byte(exported), 0o600); err != nil {
		t.Fatal(err)
	}
	return experiment.Read(path)
}

const billing = `{"stream_name": "CHAOS", "config": {"durable_name": "billing"}}`

func TestJudgedOrNamed(t *testing.T) {
	for _, c := range []struct{ key, exported, claim, named string }{
		{"streams", `{"config": {"name": "C", "mirror": {"name": "CHAOS"}, "sealed": false}}`, "copy-c", ""},
		{"streams", `{"name": "C", "sources": [{"name": "CHAOS"}]}`, "copy-c", ""},
		{"streams", `{"name": "C", "mirror": {"name": "CHAOS", "filter_subject": "a"}}`, "copy-c", ""},
		{"streams", `{"name": "C", "mirror": {"name": "CHAOS"}, "max_msgs": 5}`, "retention-c", ""},
		{"streams", `{"name": "C"}`, "stream-intact-2", ""},
		{"streams", `{"name": "C", "no_ack": true}`, "kept-c", "of C: no test client"},
		{"streams", `{"name": "KV_a", "subjects": ["$KV.a.>"]}`, "kv-durable", ""},
		{"streams", `{"name": "CHAOS", "colour": 3}`, "kept-chaos", `"colour" is unknown`},
		{"consumers", billing, "consumer-chaos-billing", ""},
	} {
		f, err := readWith(t, c.key, c.exported)
		if err != nil {
			t.Fatal(err)
		}
		r := enginetest.DryRun(t, f.Scenario(), cluster.NATSServer, 1, false)
		claims := r.Scenario.Claims(r)
		has := func(id string) bool {
			return slices.ContainsFunc(claims, func(x reports.Claim) bool { return x.ID == id })
		}
		named := strings.Join(r.Unexamined(), "\n")
		if !has(c.claim) || !strings.Contains(named, c.named) ||
			c.named == "" && named != "" {
			t.Errorf("%s: has %s: %t; not examined: %q, want %q", c.exported, c.claim, has(c.claim), named, c.named)
		}
	}
}

func TestBucketIsJudgedByItsOwnHistory(t *testing.T) {
	f, err := readWith(t, "load: [{do: key-value, to: a}]\nstreams",
		`{"name": "KV_a", "subjects": ["$KV.a.>"], "max_msgs_per_subject": 2}`)
	if err != nil {
		t.Fatal(err)
	}
	claims := f.DataClaims(enginetest.DryRun(t, f.Scenario(), cluster.NATSServer, 1, false))
	if !slices.ContainsFunc(claims, func(c reports.Claim) bool {
		return c.ID == "kv-durable" && strings.Contains(string(c.Spec.Params), `"history":2}`)
	}) {
		t.Errorf("no claim expects two revisions: %+v", claims)
	}
}
