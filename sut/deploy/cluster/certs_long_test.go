//go:build long

package cluster_test

import (
	"strings"
	"testing"
)

// TestCertsSkipsDeadHosts: certificates may expire while a host is down.
func TestCertsSkipsDeadHosts(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.giveCerts()
	s.write(s.at(0, "dead"), "", 0o600)
	s.remove(0, "active")
	args := []string{"certs", "--nodes", s.nodes, "--secrets", s.certs, "--wait", "5", "--yes"}
	out, code := s.run("deploy-cluster.sh", args...)
	if code == 0 || !strings.Contains(out, "no answer from n1: run certs for them when they are back") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
	for i := 1; i < len(s.hosts); i++ {
		if len(strings.Fields(s.serials(i))) != 2 {
			t.Errorf("n%d has no new certificates:\n%s", i+1, out)
		}
	}

	// The host is back, and its daemon does not run yet.
	s.remove(0, "dead")
	if out := s.must("deploy-cluster.sh", append(args, "n1")...); !strings.Contains(out, "n1 does not run") {
		t.Errorf("for a stopped node the script prints %s", out)
	}
	if len(strings.Fields(s.serials(0))) != 2 {
		t.Error("n1 has no new certificates")
	}
}

// TestCertsOfUnhealthyCluster: expired certificates may be what keeps the nodes apart.
func TestCertsOfUnhealthyCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.giveCerts()
	for i := range s.hosts {
		s.write(s.at(i, "unhealthy"), "", 0o600)
	}
	s.must("deploy-cluster.sh", "certs", "--nodes", s.nodes, "--secrets", s.certs, "--wait", "5", "--yes")
	for i := range s.hosts {
		if len(strings.Fields(s.serials(i))) != 2 {
			t.Errorf("n%d has no new certificates", i+1)
		}
	}
}
