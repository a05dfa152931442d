package former_test

import (
	"testing"

	"github.com/unibus/unibus/reports/internal/former"
)

func TestSameClaim(t *testing.T) {
	for _, c := range []struct {
		scenario, a, b string
		same           bool
	}{
		{"node-kill", "replicas-agree", "copies-agree", true},
		{"node-kill", "copies-agree", "replicas-agree", true},
		{"dataplane-kill", "kill-leader-served", "kill-leader", true},
		{"lone-node-n1", "writes-return", "second-serves", true},
		{"node-kill", "writes-return", "second-serves", false},
		{"node-kill", "converged", "", false},
	} {
		if got := former.SameClaim(c.scenario, c.a, c.b); got != c.same {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
