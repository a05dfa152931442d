package engine

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/cluster"
)

func TestFailoverIsNotGuessed(t *testing.T) {
	const counter = "unibus_ready 1\nunibus_failover_campaigns_total 0\n"
	const gauge = counter + "# TYPE unibus_failover_after_seconds gauge\nunibus_failover_after_seconds"
	for name, c := range map[string]struct {
		metrics     string // "" for an error
		fast, fails bool
		after       time.Duration
	}{
		"with the metric":  {counter, true, false, 0},
		"with the setting": {gauge + " 3\n", true, false, 3 * time.Second},
		"with a label":     {gauge + `{node="n1"} 0.7`, true, false, 700 * time.Millisecond},
		"out of range":     {gauge + " 60\n", false, true, 0},
		"no number":        {gauge + " NaN\n", false, true, 0},
		"an older build":   {"unibus_ready 1\n", false, false, 0},
		"no metrics":       {"", false, true, 0},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.metrics == "" || r.URL.Path != "/metrics" {
				w.WriteHeader(http.StatusInternalServerError)
			}
			_, _ = io.WriteString(w, c.metrics)
		}))
		t.Cleanup(node.Close)
		fast, after, err := readFailover(t.Context(), node.URL+"/statusz")
		if fast != c.fast || after != c.after || (err != nil) != c.fails {
			t.Errorf("%s: %t, %v, %v", name, fast, after, err)
		}
	}
}

func TestCostsAreComparedWithEqualFailover(t *testing.T) {
	present, earlier := cluster.Build{Kind: DefaultKind, TakesFailoverAfter: true}, cluster.Build{Kind: DefaultKind}
	for _, c := range []struct {
		metered  bool
		previous cluster.Build
		want     time.Duration
	}{{true, earlier, failover.ShortTimeout}, {true, present, 0}, {false, earlier, 0}} {
		set := Settings{Build: present, Previous: map[cluster.Kind]cluster.Build{DefaultKind: c.previous}}
		if got := newRun(Scenario{Mode: Mode{MeasuresCost: c.metered}}, set, nil).Build.FailoverAfter; got != c.want {
			t.Errorf("%#v: got %v", c, got)
		}
	}
}
