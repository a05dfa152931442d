package engine

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestFailoverIsNotGuessed(t *testing.T) {
	for name, c := range map[string]struct {
		metrics     string // "" for an error
		fast, fails bool
	}{
		"with the metric": {"unibus_ready 1\nunibus_failover_campaigns_total 0\n", true, false},
		"an older build":  {"unibus_ready 1\n", false, false},
		"no metrics":      {"", false, true},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.metrics == "" || r.URL.Path != "/metrics" {
				w.WriteHeader(http.StatusInternalServerError)
			}
			_, _ = io.WriteString(w, c.metrics)
		}))
		t.Cleanup(node.Close)
		if fast, err := hasFailoverMetric(t.Context(), node.URL+"/statusz"); fast != c.fast || (err != nil) != c.fails {
			t.Errorf("%s: %t, %v", name, fast, err)
		}
	}
}
