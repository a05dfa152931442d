//go:build long

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestNewClusterIsForOneFirstStart(t *testing.T) {
	t.Parallel()
	const dropIn = "run/systemd/system/membershipd.service.d/new-cluster.conf"
	const stream = "var/lib/unibus/data/jetstream/CONTROL/streams/KV_UNIBUS_users"
	s := newSite(t)
	for i := range s.hosts {
		s.remove(i, "active")
		s.remove(i, "var/lib/unibus/data/jetstream")
	}
	s.write(filepath.Join(s.dir, "hostbin", "systemctl"), "#!/bin/bash\n"+
		"if [[ $1 == enable ]]; then cat $HOST/"+dropIn+" >$HOST/started-with; fi\n"+hostPrograms["systemctl"], 0o755)
	refused := func(why, action string, nodes ...string) {
		t.Helper()
		before := s.running()
		out, code := s.deploy(action, append(nodes, "--new-cluster")...)
		if code == 0 || !strings.Contains(out, why) || s.running() != before || s.has(0, dropIn) {
			t.Fatalf("want %q and no change, got %d, with %q running:\n%s", why, code, s.running(), out)
		}
	}
	refused("only for start", "restart")
	refused("at least 2 of the 3", "start", "n1")
	s.write(s.at(2, stream), "", 0o600)
	refused("n3 has data", "start", "n1", "n2")
	s.write(s.at(2, "dead"), "", 0o600)
	refused("n3 does not answer", "start")
	for i := range 2 {
		s.write(s.at(i, "fails"), "enable*", 0o600)
	}
	refused("cannot start n1 n2", "start", "n1", "n2")
	s.remove(0, "fails")
	s.remove(1, "fails")

	if out := s.mustDeploy("start", "--new-cluster", "n1", "n2"); !strings.Contains(out, "not checked: whether n3") {
		t.Errorf("no word of the absent host:\n%s", out)
	}
	for i := range 2 {
		if with := s.read(s.at(i, "started-with")); !strings.Contains(with, "UNIBUS_NEW_CLUSTER=true") || s.has(i, dropIn) {
			t.Errorf("n%d started with %q; the file stays: %v", i+1, with, s.has(i, dropIn))
		}
	}
	refused("n1 runs already", "start", "n1", "n2")
}
