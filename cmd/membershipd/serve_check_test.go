package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/membershipd"
)

func TestServeChecksAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "nats.conf")
	for _, c := range []struct {
		text, variable, want string
		code                 int
	}{
		{"max_payload: 2MB", "", "taken: max_payload\nThe file is valid.", exitOK},
		{"mqtt {}\nserver_name: a", "UNIBUS_NAME=b", "\n  " + path + ":2: server_name: the file says a", exitUsage},
		{"server_name: a", "UNIBUS_CLUSTER_PASS_FILE=pass", "--data-dir is required", exitUsage},
		{"", "UNIBUS_CHECK=true", "unknown variable", exitUsage},
	} {
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		code := run(t.Context(), []string{"serve", "-t", "-c", path}, []string{c.variable}, &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%q: exit code %d:\n%s", c.text, code, &out)
		}
	}
}

// checkExposedNode runs "serve --check" for a node with the default addresses, which other hosts can reach.
func checkExposedNode(t *testing.T, variables ...string) (output string, code int) {
	t.Helper()
	var out strings.Builder
	args := strings.Fields("serve --check --name n1 --data-dir data --cluster-pass-file pass --routes n1:6222")
	code = run(t.Context(), args, variables, &out, &out)
	return out.String(), code
}

func TestServeRefusesAServerThatLacksFixes(t *testing.T) {
	server, err := membershipd.DescribeServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	out, code := checkExposedNode(t, "UNIBUS_TLS_CERT=a", "UNIBUS_TLS_KEY=b", "UNIBUS_CLUSTER_TLS_CERT=c",
		"UNIBUS_CLUSTER_TLS_KEY=d", "UNIBUS_CLUSTER_TLS_CA=e")
	refused := code == exitUsage && strings.Contains(out, `"make build"`)
	if server.MissingFixes > 0 && !refused || server.MissingFixes == 0 && code != exitOK {
		t.Errorf("with %d missing fixes, the exit code is %d:\n%s", server.MissingFixes, code, out)
	}
}

func TestTheHarnessMayListenAnywhere(t *testing.T) {
	if out, code := checkExposedNode(t, launch.TestCluster); code != exitOK {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}

func TestServeRefusesPlainText(t *testing.T) {
	server, err := membershipd.DescribeServer(nil)
	if err != nil {
		t.Fatal(err)
	}
	hasFixes := server.MissingFixes == 0 // otherwise no flag lets the node listen
	if out, code := checkExposedNode(t); code != exitUsage || hasFixes && !strings.Contains(out, "--no-tls") {
		t.Errorf("without certificates, the exit code is %d:\n%s", code, out)
	}
	if out, code := checkExposedNode(t, "UNIBUS_NO_TLS=true"); (code == exitOK) != hasFixes {
		t.Errorf("with --no-tls, the exit code is %d:\n%s", code, out)
	}
}
