package experiment_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
)

func TestWaitsAreShownAndCanBeSet(t *testing.T) {
	for _, c := range []struct{ entry, says, omits string }{
		{"restart, then: 1s", "active for 5s", ""},
		{"restart, then: 1s", "idles for 5s", ""},
		{"restart, for: null", "active for 5s", "idles"},
		{"restart, for: 0s, then: 1s", "no fault for 1s", "5s"},
		{"kill, for: 0, then: 0s", "heal", "for"},
		{"kill", "waits up to 1m30s for all nodes", ""},
		{"restart, target: each", "for: 5s, active on each node; between: up to 1m30s", ""},
		{"restart, target: each, for: 0s, between: 0s", "between: 0s", "active"},
		{"rollout", "delay: 10s", ""},
		{"rollout, keep_address: true, delay: 0s", "delay: 0s", "10s"},
		{"wait-healthy", "up to 30s", ""},
		{"wait-healthy, for: 2m", "up to 2m0s", ""},
		{"wait-healthy, for: 0s", "wait for 0s", "up to"},
		{"wait-ops, count: 5, for: 3s", "up to 3s", ""},
	} {
		f, err := read(t, "checks: {recovery: 90s}\nfaults: [{fault: "+c.entry+"}]")
		if err != nil {
			t.Fatalf("%s: %v", c.entry, err)
		}
		steps, err := engine.Compile(f.Plan().Steps)
		if err != nil {
			t.Fatal(err)
		}
		lines := f.Notes()
		for _, s := range steps {
			lines = append(append(lines, s.Name), f.Plan().Scenario().Waits(s)...)
		}
		got := strings.Join(lines, "; ")
		if !strings.Contains(got, c.says) || c.omits != "" && strings.Contains(got, c.omits) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
