//go:build long

package cluster_test

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestScriptsPassShellcheck(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("shellcheck"); err != nil {
		t.Skip("shellcheck is not installed")
	}
	args := append([]string{"-x", "lib.bash", "old-unit.sh", "keep-access.sh"}, scripts...)
	out, err := exec.CommandContext(t.Context(), "shellcheck", args...).CombinedOutput()
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestDryRunChangesNothing(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	before, kit := tree(t, d.dir), tree(t, ".")
	for _, a := range d.actions() {
		out := d.must(a[0], a[1:]...)
		if !strings.Contains(out, "Dry run: nothing was changed.") || !strings.Contains(out, "would ") {
			t.Errorf("%q does not print its commands:\n%s", a, out)
		}
		if bytes.Contains([]byte(out), []byte(strings.TrimSpace(d.read(filepath.Join(d.certs, "cluster.pass"))))) {
			t.Errorf("%q shows the password", a)
		}
	}
	same(t, before, tree(t, d.dir))
	same(t, kit, tree(t, "."))
}

// TestSecondSiteNeedsItsKey: a node would not start without it.
func TestSecondSiteNeedsItsKey(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled+"FIRST_SITE=a.example.org:7422,192.0.2.99:7422\n")
	d.giveCerts()
	config := []string{"config", "--nodes", d.nodes, "--secrets", d.certs}
	d.refused("site.nk is missing", "deploy-cluster.sh", append(config, "--yes")...)
	d.write(filepath.Join(d.certs, "site.nk"), "seed", 0o600)
	d.write(filepath.Join(d.certs, "first-site.crt"), "certificate", 0o600)
	out := d.must("deploy-cluster.sh", config...)
	for _, want := range []string{"UNIBUS_LEAFNODE_LISTEN=0.0.0.0:7422", "bytes  site.nk", "bytes  first-site.crt",
		"UNIBUS_LEAFNODE_REMOTES=a.example.org:7422,192.0.2.99:7422"} {
		if !strings.Contains(out, want) {
			t.Errorf("the nodes do not get %q:\n%s", want, out)
		}
	}
}

func same(t *testing.T, before, after map[string]string) {
	t.Helper()
	for path := range after {
		if before[path] != after[path] {
			t.Errorf("%s was changed", path)
		}
	}
	if len(before) != len(after) {
		t.Errorf("there were %d files and folders, and are %d", len(before), len(after))
	}
}

func TestDryRunPrintsWhatIsRun(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	install := d.actions()[0]
	dry := d.must(install[0], install[1:]...)
	d.must(install[0], append(install[1:], "--yes")...)
	sent := d.read(d.sent)
	for line := range strings.Lines(dry) {
		code, ok := strings.CutPrefix(strings.TrimRight(line, "\n"), "    | ")
		if ok && !strings.Contains(sent, code) {
			t.Errorf("printed, but not sent: %s", code)
		}
	}
	calls := strings.Split(strings.TrimSpace(d.read(d.calls)), "\n")
	if len(calls) != 12 { // per node: a look whether a daemon runs, a copy, a check of the binary, an installation
		t.Errorf("ssh was called %d times:\n%s", len(calls), strings.Join(calls, "\n"))
	}
	for _, c := range calls {
		if strings.Contains(c, strings.TrimSpace(d.read(filepath.Join(d.certs, "cluster.pass")))) {
			t.Errorf("the password is an argument: %s", c)
		}
		if !strings.Contains(c, "BatchMode=yes") || strings.Contains(c, "StrictHostKeyChecking") {
			t.Errorf("ssh was called with %s", c)
		}
		if strings.Contains(c, "ops@") != strings.Contains(c, "sudo -n") {
			t.Errorf("root is reached the wrong way: %s", c)
		}
	}
	for _, want := range []string{
		"UNIBUS_ROUTES=10.1.2.1:6222,10.1.2.2:6222,10.1.2.3:6222\n", "UNIBUS_CLUSTER_LISTEN=10.1.2.2:6222\n",
		"UNIBUS_NAME=n3\n", "UNIBUS_INTERNAL_ID_FILE=/var/lib/unibus/internal.nk\n", "UNIBUS_ENFORCE=true\n",
		"UNIBUS_HTTP_LISTEN=127.0.0.1:8080\n",
		"UNIBUS_CLIENT_ADVERTISE=node-three.example.org:4222\n",
	} {
		if !strings.Contains(sent, want) { // tar does not compress
			t.Errorf("the hosts did not get %q", want)
		}
	}
	const backups = "BACKUP_OPTIONS=--server tls://127.0.0.1:4222 --ca /etc/unibus/secrets/certs/client-trust.crt " +
		"--keep 3 --recipient age1example\n"
	if n := strings.Count(sent, backups); n != 2 {
		t.Errorf("%d hosts back up the cluster", n)
	}
	if !strings.Contains(sent, `WITHOUT\ PROOF:\ a\ test\ of\ the\ script`) {
		t.Error("the reason is not logged on the hosts")
	}
}

func TestCertificatesAreKept(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	before := tree(t, d.certs)
	d.makeCerts()
	same(t, before, tree(t, d.certs))

	d.makeCerts("--rotate", "n2")
	after := tree(t, d.certs)
	for path, was := range before {
		changed := after[path] != was
		want := strings.Contains(path, string(filepath.Separator)+"n2"+string(filepath.Separator))
		if changed != want {
			t.Errorf("--rotate n2: %s changed: %t", path, changed)
		}
	}
	routes := pool(t, filepath.Join(d.certs, "route-trust.crt"))
	route := certificate(t, filepath.Join(d.certs, "n2", "route.crt"))
	if err := verify(route, "n2", routes, x509.ExtKeyUsageClientAuth); err != nil {
		t.Error(err)
	}
	if out := d.makeCerts("--check"); strings.Count(out, "GMT") != 8 {
		t.Errorf("--check says %s", out)
	}
	d.refused("EXPIRES WITHIN 500 DAYS", "generate-cluster-certs.sh", "--nodes", d.nodes, "--out", d.certs,
		"--check", "--warn", "500")
}

// TestOwnClientCA starts with a CA that the clients trust already.
func TestOwnClientCA(t *testing.T) {
	t.Parallel()
	other, d := newDesk(t, filled), newDesk(t, filled)
	other.giveCerts()
	for _, f := range []string{"client-ca.crt", "client-ca.key"} {
		d.write(filepath.Join(d.certs, f), other.read(filepath.Join(other.certs, f)), 0o600)
	}
	d.makeCerts()
	d.must("deploy-cluster.sh", "config", "--nodes", d.nodes, "--secrets", d.certs)
	clients := pool(t, filepath.Join(other.certs, "client-trust.crt"))
	node := certificate(t, filepath.Join(d.certs, "n1", "client.crt"))
	if err := verify(node, "n1", clients, x509.ExtKeyUsageServerAuth); err != nil {
		t.Errorf("clients of the CA do not accept the node: %v", err)
	}

	if err := os.Remove(filepath.Join(d.certs, "client-ca.key")); err != nil {
		t.Fatal(err)
	}
	d.refused("client-ca.key is missing", "generate-cluster-certs.sh", "--nodes", d.nodes, "--out", d.certs)
}

// TestCertificateLacksName moves a node to another address without a new certificate.
func TestCertificateLacksName(t *testing.T) {
	t.Parallel()
	d := newDesk(t, strings.ReplaceAll(filled, "192.0.2.2", "192.0.2.22"))
	d.giveCerts()
	const lacks = "n2/client.crt, which lacks 192.0.2.22 (replace it with --rotate n2)"
	if out := d.makeCerts(); !strings.Contains(out, lacks) {
		t.Errorf("the script prints %s", out)
	}
	d.refused("LACKS 192.0.2.22", "generate-cluster-certs.sh", "--nodes", d.nodes, "--out", d.certs, "--check")
	d.refused("lacks 192.0.2.22", "deploy-cluster.sh", "config", "--nodes", d.nodes, "--secrets", d.certs, "--yes")
	d.makeCerts("--rotate", "n2")
	d.makeCerts("--check")
}

// While the CA is replaced, nodes that are one step apart accept each other.
func TestNewCA(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	first := certificate(t, filepath.Join(d.certs, "route-ca.crt"))
	type stage struct {
		leaf  *x509.Certificate
		trust *x509.CertPool
	}
	at := func() stage {
		leaf := certificate(t, filepath.Join(d.certs, "n1", "route.crt"))
		return stage{leaf, pool(t, filepath.Join(d.certs, "route-trust.crt"))}
	}
	stages := []stage{at()}
	for _, action := range []string{"--new-ca", "--switch-ca", "--drop-old-ca"} {
		d.makeCerts(action, "route")
		stages = append(stages, at())
	}
	for i := range stages {
		for _, j := range []int{i - 1, i, i + 1} {
			if j < 0 || j >= len(stages) {
				continue
			}
			if err := verify(stages[i].leaf, "n1", stages[j].trust, x509.ExtKeyUsageServerAuth); err != nil {
				t.Errorf("a node at step %d is not accepted at step %d: %v", i, j, err)
			}
		}
	}
	if verify(stages[0].leaf, "n1", stages[3].trust, x509.ExtKeyUsageServerAuth) == nil {
		t.Error("the old authority is still trusted at the end")
	}
	if first.Equal(certificate(t, filepath.Join(d.certs, "route-ca.crt"))) {
		t.Error("the authority is still the first one")
	}
	for action, why := range map[string]string{"--switch-ca": "no new route CA", "--drop-old-ca": "no old route CA"} {
		d.refused(why, "generate-cluster-certs.sh", "--nodes", d.nodes, "--out", d.certs, action, "route")
	}
}

func TestInstallNeedsAProof(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	args := func(action string, more ...string) []string {
		binary := filepath.Join(d.dir, "membershipd")
		return append([]string{action, "--nodes", d.nodes, "--secrets", d.certs, "--binary", binary}, more...)
	}
	d.refused("no proof for sha256:", "deploy-cluster.sh", args("upgrade", "--yes")...)
	d.refused("no proof for sha256:", "deploy-cluster.sh", args("install")...)
	const one = "use one of --proof, --statement and --without-proof"
	for _, c := range []struct {
		why  string
		args []string
	}{
		{"no proof for sha256:", nil},
		{"needs a reason", []string{"--without-proof", "because"}},
		{"needs a reason", []string{"--without-proof", "two lines\nof reason"}},
		{one, []string{"--proof", d.dir, "--without-proof", "a good reason"}},
		{one, []string{"--statement", d.dir, "--without-proof", "a good reason"}},
		{one, []string{"--statement", d.dir, "--proof", d.dir}},
		{"needs --proof-key", []string{"--statement", d.dir}},
	} {
		d.refused(c.why, "deploy-cluster.sh", args("install", append(c.args, "--yes")...)...)
	}
}

// fakeChaos replaces the chaos command. Its gate passes one binary; package gate tests the real
// one.
const fakeChaos = `#!/bin/sh
echo "$*" >>"$0.log"
command=$1
while [ $# -gt 0 ]; do
	[ "$1" != --build ] || build=$2
	shift
done
cmp -s "$build" "$0.tested" || { echo "It tested another binary" >&2; exit 3; }
echo "note: it once failed"
echo "$command pass: tested"
`

// TestGateDecides: the script installs a binary only if the gate passes it, here or elsewhere.
func TestGateDecides(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	in := func(name string) string { return filepath.Join(d.dir, name) }
	chaos, binary, other := in("chaos"), in("membershipd"), in("other")
	d.write(chaos, fakeChaos, 0o755)
	d.write(chaos+".tested", d.read(binary), 0o600)
	d.write(other, "#!/bin/sh\necho another version\n", 0o755)
	args := func(binary string, more ...string) []string {
		base := []string{"install", "--nodes", d.nodes, "--secrets", d.certs, "--chaos", chaos, "--binary", binary}
		return append(base, more...)
	}
	proof, key, statement := in("proofs"), in("key.pub"), in("gate.json")
	for _, way := range [][]string{
		{"--proof", proof, "--policy", "p.yaml", "--proof-key", key}, {"--statement", statement, "--proof-key", key},
	} {
		d.refused("the gate does not pass", "deploy-cluster.sh", args(other, append(way, "--yes")...)...)
		d.must("deploy-cluster.sh", args(binary, way...)...)
	}
	asked := d.read(chaos + ".log")
	for _, want := range []string{
		fmt.Sprintf("gate --key %s --build %s --policy p.yaml %s\n", key, binary, proof),
		fmt.Sprintf("admit --key %s --build %s %s\n", key, binary, statement),
	} {
		if !strings.Contains(asked, want) {
			t.Errorf("chaos was not asked %q:\n%s", want, asked)
		}
	}
	d.must("deploy-cluster.sh", args(binary, "--proof", proof, "--yes")...)
	if sent := d.read(d.sent); !strings.Contains(sent, `proof:\ gate\ pass:\ tested\ -\ note:\ it\ once\ failed`) {
		t.Error("the hosts do not learn what the proof was, with its notes")
	}
}

// actions returns a valid command line for everything that changes hosts.
func (d desk) actions() [][]string {
	binary := filepath.Join(d.dir, "membershipd")
	deploy := func(action string, more ...string) []string {
		return append([]string{"deploy-cluster.sh", action, "--nodes", d.nodes, "--secrets", d.certs}, more...)
	}
	return [][]string{
		deploy("install", "--binary", binary, "--without-proof", "a test of the script"),
		deploy("upgrade", "--binary", binary, "--without-proof", "a test of the script"),
		deploy("start"), deploy("stop"), deploy("stop", "n2"), deploy("restart"), deploy("config"),
		deploy("certs"), deploy("certs", "n2"),
		{"backup-cluster.sh", "backup", "--nodes", d.nodes, "--out", filepath.Join(d.dir, "backup")},
		{"backup-cluster.sh", "backup", "--nodes", d.nodes, "--out", filepath.Join(d.dir, "backup"), "--node", "n3"},
	}
}

func TestPlaceholdersAreRefused(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.giveCerts()
	template, err := os.ReadFile("nodes.env")
	if err != nil {
		t.Fatal(err)
	}
	for _, content := range []string{string(template), strings.Replace(filled, "192.0.2.1 root", "<address> root", 1)} {
		d.write(d.nodes, content, 0o600)
		d.refused("placeholder", "generate-cluster-certs.sh", "--nodes", d.nodes, "--out", filepath.Join(d.dir, "other"))
		for _, a := range d.actions() {
			d.refused("placeholder", a[0], append(a[1:], "--yes")...)
		}
	}
}
