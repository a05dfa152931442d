//go:build long

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestServerConfigIsCheckedAndShipped(t *testing.T) {
	t.Parallel()
	s := installed(t)
	files := map[string]string{"nats.conf": "include tags.conf", "tags.conf": "all", "n1/tags.conf": "own"}
	for name, text := range files {
		s.write(filepath.Join(s.certs, name), text, 0o600)
	}
	program := "#!/bin/bash\n[[ $2 != --check || $UNIBUS_NAME == n1 && -e $4 ]]\n" // n2 refuses the file
	for i := range 2 {
		s.write(s.at(i, "usr/local/bin/membershipd"), program, 0o755)
	}
	out, code := s.deploy("config")
	if code == 0 || s.stoppedNodes() != "n1" || !strings.Contains(out, "n2 would not start") ||
		s.has(1, "etc/unibus/secrets/nats") || s.has(1, "opt/unibus/incoming") {
		t.Errorf("exit code %d, stopped %q:\n%s", code, s.stoppedNodes(), out)
	}
	if s.read(s.at(0, "etc/unibus/secrets/nats/tags.conf")) != "own" ||
		!strings.Contains(s.read(s.at(0, "etc/unibus/membershipd.env")), "UNIBUS_CONFIG=/etc/unibus/secrets/nats/nats.conf") {
		t.Error("n1 lacks its own file, or the variable")
	}
}
