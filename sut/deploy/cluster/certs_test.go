package cluster_test

import (
	"strings"
	"testing"
)

func TestStatus(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.write(s.at(0, "unhealthy"), "", 0o600)
	s.write(s.at(1, "dead"), "", 0o600)
	out, code := s.run("deploy-cluster.sh", "status", "--nodes", s.nodes)
	for _, want := range []string{
		"n1           active    yes    NO ", "\n    no quorum\n", "n2           no answer  ssh: connect to host",
		"n3           active    yes    yes", "not healthy: n1 n2",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the status lacks %q", want)
		}
	}
	if code == 0 || t.Failed() {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}
