package hosts_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/docker/hosts"
	"github.com/unibus/unibus/sut/cluster"
)

// distEnv names the folder with the packages. "make test-packages" sets it.
const distEnv = "UNIBUS_TEST_PACKAGES"

// settings are added to those of the package. Connections are not encrypted.
const settings = `cat >>/etc/unibus/membershipd.env <<'EOF'
UNIBUS_NAME=%s
UNIBUS_ROUTES=%s
UNIBUS_HTTP_LISTEN=0.0.0.0:8080
UNIBUS_NO_TLS=true
EOF
install -o unibus -g unibus -m 0400 /dev/stdin /etc/unibus/secrets/cluster.pass <<<'only for this test'
`

// TestDebianPackages installs the packages that goreleaser makes on Debian hosts.
func TestDebianPackages(t *testing.T) {
	dist := os.Getenv(distEnv)
	if dist == "" {
		t.Skipf("needs packages: run make packages test-packages")
	}
	b, err := hosts.New(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := b.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c, err := b.NewCluster(ctx, cluster.Spec{RunID: fmt.Sprintf("packages-%d", os.Getpid()), Name: "debian"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
	}()
	f, ok := c.(*hosts.Fleet)
	if !ok {
		t.Fatalf("the cluster is a %T", c)
	}
	s := site{t, f, dist}
	s.cluster(ctx)
	s.run(ctx, "n1", "systemctl start membershipd-backup && ls /var/lib/unibus/backups/unibus-*.tar")
	s.upgrade(ctx)
	s.removal(ctx)
	s.chaos(ctx)
}

// site is three hosts and the packages for them.
type site struct {
	*testing.T
	fleet *hosts.Fleet
	dist  string
}

// install copies a package to a host and installs it there.
func (s site) install(ctx context.Context, id cluster.NodeID, name string) string {
	s.Helper()
	files, err := filepath.Glob(filepath.Join(s.dist, name+"_*_"+runtime.GOARCH+".deb"))
	if err != nil || len(files) != 1 {
		s.Fatalf("want one package %s for %s in %s, found %q", name, runtime.GOARCH, s.dist, files)
	}
	file, err := os.Open(files[0])
	if err != nil {
		s.Fatal(err)
	}
	defer func() { _ = file.Close() }() // only read
	cmd := exec.CommandContext(ctx, "ssh", "-F", s.fleet.SSHConfig(), "root@"+s.fleet.Address(id), "cat >/tmp/package.deb")
	cmd.Stdin = file
	if out, err := cmd.CombinedOutput(); err != nil {
		s.Fatalf("copy %s: %v: %s", files[0], err, out)
	}
	return s.run(ctx, id, "dpkg -i /tmp/package.deb")
}

func (s site) run(ctx context.Context, id cluster.NodeID, script string) string {
	s.Helper()
	out, err := s.fleet.Run(ctx, id, "set -e\n"+script)
	if err != nil {
		s.Fatalf("%s: %v\n%s", id, err, out)
	}
	return out
}

// cluster installs the package on all hosts, adds the settings, and starts the nodes.
func (s site) cluster(ctx context.Context) {
	var routes []string
	ids := cluster.IDs(s.fleet)
	for _, id := range ids {
		routes = append(routes, s.fleet.Address(id)+":6222")
	}
	for _, id := range ids {
		if out := s.install(ctx, id, "membershipd"); !strings.Contains(out, "Edit /etc/unibus/membershipd.env, then") {
			s.Errorf("the installation on %s prints %s", id, out)
		}
		out := s.run(ctx, id, "systemctl is-active membershipd || true; systemctl is-enabled membershipd || true")
		if out != "inactive\ndisabled\n" {
			s.Errorf("after the installation the unit of %s is %q", id, out)
		}
		s.run(ctx, id, fmt.Sprintf(settings, id, strings.Join(routes, ",")))
	}
	for _, id := range ids {
		s.run(ctx, id, "systemctl enable --quiet --now membershipd")
	}
	for _, id := range ids {
		s.healthy(ctx, id)
	}
	s.Log("\n" + s.run(ctx, ids[0], "membershipd version; systemctl --no-pager -n 0 status membershipd"))
}

func (s site) healthy(ctx context.Context, id cluster.NodeID) {
	s.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.fleet.Address(id)+":8080/healthz", nil)
		if err != nil {
			s.Fatal(err)
		}
		if resp, err := http.DefaultClient.Do(req); err == nil {
			_ = resp.Body.Close() // only the status counts
			if resp.StatusCode == http.StatusOK {
				return
			}
		}
		select {
		case <-ctx.Done():
			out, _ := s.fleet.Run(context.WithoutCancel(ctx), id, "journalctl --no-pager -n 30 -u membershipd")
			s.Fatalf("%s did not become healthy:\n%s", id, out)
		case <-tick.C:
		}
	}
}

// upgrade installs the package again: the node must keep running, and the settings must stay.
func (s site) upgrade(ctx context.Context) {
	const state = "systemctl show -p MainPID membershipd; sha256sum /etc/unibus/membershipd.env"
	before := s.run(ctx, "n2", state)
	if out := s.install(ctx, "n2", "membershipd"); !strings.Contains(out, "Restart one node at a time") {
		s.Errorf("the upgrade prints %s", out)
	}
	if after := s.run(ctx, "n2", state); after != before {
		s.Errorf("the upgrade changed %q to %q", before, after)
	}
}

// removal stops the node and keeps its store.
func (s site) removal(ctx context.Context) {
	s.run(ctx, "n3", "dpkg -r membershipd; test -d /var/lib/unibus/data")
	if out := s.run(ctx, "n3",
		"pgrep membershipd || true; systemctl list-unit-files --no-legend 'membershipd*' || true"); out != "" {
		s.Errorf("after the removal there is %q", out)
	}
	s.healthy(ctx, "n1") // two of three are a majority
}

func (s site) chaos(ctx context.Context) {
	s.install(ctx, "n1", "unibus-chaos")
	if out := s.run(ctx, "n1",
		"chaos list; head -n 3 /usr/share/doc/unibus-chaos/THIRD-PARTY-LICENSES.txt"); !strings.Contains(out, "node-kill") {
		s.Errorf("chaos list prints %s", out)
	}
}
