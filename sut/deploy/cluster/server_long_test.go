//go:build long

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
)

// embedding returns a script that answers like a membershipd with the given nats-server version.
func embedding(server string) string {
	return "#!/bin/sh\necho 'membershipd 0.8.0 (nats-server " + server + ", go1.26.0)'\n"
}

func TestUpgradeRefusesAnOlderServer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		next    string
		options []string
		stopped string
	}{
		{"v2.15.3", nil, ""},
		{"v2.15.3", []string{"--force", "--nats", "newest"}, ""},
		{"v2.15.3", []string{"--nats", "v2.15.3"}, "n1"},
		{"v2.15.4", nil, "n1"},
		{"v2.15.10", nil, "n1"},
	} {
		s := installed(t)
		s.write(s.at(0, "usr/local/bin/membershipd"), embedding("v2.15.4"), 0o755)
		s.write(filepath.Join(s.dir, "membershipd"), embedding(c.next), 0o755)
		out, code := s.deploy("upgrade", append(c.options, "n1")...)
		refused := code != 0 && strings.Contains(out, "add --nats v2.15.3")
		if s.stoppedNodes() != c.stopped || refused != (c.stopped == "") || s.has(0, "opt/unibus/incoming") {
			t.Errorf("%+v: exit code %d, stopped %q:\n%s", c, code, s.stoppedNodes(), out)
		}
	}
}

func TestUpgradeStopsNoNodeForABinaryThatRefusesToListen(t *testing.T) {
	t.Parallel()
	s := installed(t)
	s.write(filepath.Join(s.dir, "membershipd"), `#!/bin/sh
case $2 in
--help) echo "  -t, --check" ;;
--check) echo "refuses $UNIBUS_CLIENT_LISTEN" >&2; exit 2 ;;
esac
`, 0o755)
	out, code := s.deploy("upgrade")
	if code == 0 || s.stoppedNodes() != "" || !strings.Contains(out, "refuses 0.0.0.0:4222") ||
		s.has(0, "opt/unibus/incoming") {
		t.Errorf("exit code %d, stopped %q:\n%s", code, s.stoppedNodes(), out)
	}
}
