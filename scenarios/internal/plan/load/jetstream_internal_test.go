package load

import "testing"

func TestTheModelKnowsTheSyncInterval(t *testing.T) {
	for policy, want := range map[string]float64{"always": 0, "10m": 600, "300": 300, "2m, nats-server's default": 0} {
		if is, got := periodicSync(policy); got != want || is == (policy == "always") {
			t.Errorf("%s: periodic %t, every %g s", policy, is, got)
		}
	}
}
