package cluster_test

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

var scripts = []string{"generate-cluster-certs.sh", "deploy-cluster.sh", "backup-cluster.sh"}

// filled is a list of nodes without placeholders. Its addresses are for documentation.
const filled = `# a cluster
CLUSTER_NAME=demo
ROUTE_NETWORK=private
CLIENT_PORT=4222
ROUTE_PORT=6222
CLIENT_NAMES=bus.example.org,192.0.2.9
HTTP_PORT=8080
HTTP_BIND=loopback
MONITOR_PORT=
REPLICAS=3
SYNC=always
MAX_STORE=10G
LEAFNODE_PORT=7422
OIDC_ISSUER=https://login.example.org/realms/demo
OIDC_AUDIENCE=bus
BACKUP_NODE=n2
BACKUP_KEEP=3
BACKUP_RECIPIENT=age1example
NODE n1 192.0.2.1 root@192.0.2.1 10.1.2.1
NODE n2 192.0.2.2 root@192.0.2.2 10.1.2.2   # in the cellar
NODE n3 node-three.example.org ops@192.0.2.3 10.1.2.3
`

// desk is an administrator's machine: a list of nodes, a folder for secrets, and an ssh that only
// records its input.
type desk struct {
	t                 *testing.T
	dir, nodes, certs string
	calls             string // one line with the arguments of each ssh
	sent              string // the input of all ssh
}

// needScripts skips the test on a machine that cannot run the scripts.
func needScripts(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the scripts are for Linux")
	}
	for _, program := range []string{"bash", "openssl", "tar", "gzip", "iconv"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(program, "is not installed")
		}
	}
}

func newDesk(t *testing.T, nodes string) desk {
	t.Helper()
	needScripts(t)
	d := desk{t: t, dir: t.TempDir()}
	d.nodes, d.certs = filepath.Join(d.dir, "nodes.env"), filepath.Join(d.dir, "secrets")
	d.calls, d.sent = filepath.Join(d.dir, "calls"), filepath.Join(d.dir, "sent")
	d.write(d.nodes, nodes, 0o600)
	ssh := fmt.Sprintf("#!/bin/bash\nprintf '%%s\\n' \"$*\" >>%q\ncat >>%q\n", d.calls, d.sent)
	d.write(filepath.Join(d.dir, "bin", "ssh"), ssh, 0o755)
	d.write(filepath.Join(d.dir, "membershipd"), "#!/bin/sh\necho some version\n", 0o755)
	return d
}

func (d desk) write(path, content string, mode fs.FileMode) {
	d.t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		d.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), mode); err != nil {
		d.t.Fatal(err)
	}
}

// run returns the output and the exit code of a script.
func (d desk) run(script string, args ...string) (string, int) {
	d.t.Helper()
	cmd := exec.CommandContext(d.t.Context(), "./"+script, args...)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Join(d.dir, "bin")+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		d.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

func (d desk) must(script string, args ...string) string {
	d.t.Helper()
	out, code := d.run(script, args...)
	if code != 0 {
		d.t.Fatalf("%s %q ended with %d:\n%s", script, args, code, out)
	}
	return out
}

// refused wants an error that contains why, and no call of ssh.
func (d desk) refused(why, script string, args ...string) {
	d.t.Helper()
	out, code := d.run(script, args...)
	if code == 0 || !strings.Contains(out, why) {
		d.t.Errorf("%s %q ended with %d, want a refusal with %q:\n%s", script, args, code, why, out)
	}
	if calls := d.read(d.calls); calls != "" {
		d.t.Errorf("%s %q was refused, but spoke to hosts: %s", script, args, calls)
	}
}

func (d desk) read(path string) string {
	d.t.Helper()
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.t.Fatal(err)
	}
	return string(b)
}

func (d desk) makeCerts(args ...string) string {
	d.t.Helper()
	return d.must("generate-cluster-certs.sh", append([]string{"--nodes", d.nodes, "--out", d.certs}, args...)...)
}

// tree maps the path of every file below dir to its mode and a digest of its content.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	m := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		m[path] = info.Mode().String()
		if e.Type().IsRegular() {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			sum := sha256.Sum256(b)
			m[path] += hex.EncodeToString(sum[:])
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestScriptsHaveHelp(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	for _, s := range scripts {
		if !strings.Contains(d.read(s), "\nset -euo pipefail\n") {
			t.Errorf("%s has no strict mode", s)
		}
		if out := d.must(s, "--help"); !strings.HasPrefix(out, "Usage: "+s) {
			t.Errorf("%s --help says %q", s, out)
		}
		if out, code := d.run(s, "--no-such-option"); code != 2 || !strings.Contains(out, "--help") {
			t.Errorf("%s with a wrong option ends with %d: %s", s, code, out)
		}
	}
}

func TestAnEmptyOptionSwitchesNoCheckOff(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	for _, option := range []string{"--binary", "--proof", "--proof-key", "--policy"} {
		d.refused(option+" is empty", "deploy-cluster.sh", "upgrade", option, "")
	}
	d.refused("--node is empty", "backup-cluster.sh", "backup", "--node", "") // it would stop all nodes
}

func TestNodesFileAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	read := func() string {
		out, err := exec.CommandContext(t.Context(), "bash", "-c",
			`source ./lib.bash; read_nodes "$0"; declare -p SETTING NODE_ROUTE`, d.nodes).CombinedOutput()
		if err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return string(out)
	}
	want := read()
	for name, content := range map[string]string{
		"quotes":     strings.NewReplacer("=demo", `="demo"`, "SYNC=always", " export SYNC = 'always'").Replace(filled),
		"Notepad":    "\ufeff" + strings.ReplaceAll(filled, "\n", "\r\n"),
		"PowerShell": "\xff\xfe" + strings.Join(strings.Split(filled, ""), "\x00") + "\x00",
		"Latin-1":    "# caf\xe9\n" + filled,
	} {
		d.write(d.nodes, content, 0o600)
		if got := read(); got != want {
			t.Errorf("%s gives\n%s\nwant\n%s", name, got, want)
		}
	}
}

func TestNodesFileIsChecked(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	swap := func(from, to string) string {
		if !strings.Contains(filled, from) {
			t.Fatalf("the list has no %q", from)
		}
		return strings.Replace(filled, from, to, 1)
	}
	for _, c := range []struct{ content, why string }{
		{swap("NODE n3 node-three.example.org ops@192.0.2.3 10.1.2.3", ""), "lists 2 nodes"},
		{swap("NODE n3", "NODE n2"), "n2 is listed twice"},
		{swap("10.1.2.3", "10.1.2.1"), "already has the route address"},
		{swap("10.1.2.1", "203.0.113.9"), "not a private address"},
		{swap(" 10.1.2.1", ""), "not a private address"},
		{swap("demo", "$(touch "+d.dir+"/hacked)"), "want NAME=value"},
		{swap("root@192.0.2.1", "-oProxyCommand=x"), "form user@host"},
		{swap("root@192.0.2.1", "root@h;id"), "form user@host"},
		{swap("NODE n1 192", "NODE n;1 192"), "not a valid node name"},
		{swap("NODE n1 192.0.2.1", "NODE n1 `id`"), "neither a host name nor"},
		{swap("4222", "70000"), "not a port"},
		{swap("demo", `"demo'`), "CLUSTER_NAME takes only letters"},
		{filled + strings.Repeat("#\n", 1<<19), "limit of 1 MiB"},
		{swap("4222", "0"), "not a port"},
		{swap("REPLICAS=3", "REPLICAS=5"), "needs as many nodes"},
		{swap("SYNC=always", ""), "SYNC is missing"},
		{swap("SYNC=always", "SYNC=always\nSYNC=2m"), "set twice"},
		{swap("SYNC=always", "SINK=always"), "unknown setting SINK"},
		{swap("private", "open"), "private or public"},
		{swap("BACKUP_NODE=n2", "BACKUP_NODE=n4"), "BACKUP_NODE 'n4' is none of n1 n2 n3"},
		{swap("BACKUP_NODE=n2", "BACKUP_NODE=n1,n4"), "BACKUP_NODE 'n4' is none of n1 n2 n3"},
		{swap("BACKUP_KEEP=3", "BACKUP_KEEP=0"), "not a number of backups"},
		{swap("SYNC=always", "SYNC=always\nFIRST_SITE=a.example.org"), "FIRST_SITE 'a.example.org' is not a list"},
		{swap("OIDC_AUDIENCE=bus", ""), "OIDC_ISSUER needs OIDC_AUDIENCE"},
		{swap("https:", "http:"), "not a URL with https"},
		{swap("7422", "x"), "LEAFNODE_PORT 'x' is not a port"},
		{swap("age1example", "AGE-SECRET-KEY-1EXAMPLE"), "not a public key of age"},
	} {
		d.write(d.nodes, c.content, 0o600)
		d.refused(c.why, "deploy-cluster.sh", "start", "--nodes", d.nodes, "--yes")
	}
	if _, err := os.Stat(filepath.Join(d.dir, "hacked")); err == nil {
		t.Error("the list of nodes was run as a program")
	}
}

// certificate reads the first one of a file.
func certificate(t *testing.T, path string) *x509.Certificate {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(b)
	if block == nil {
		t.Fatalf("%s holds no PEM", path)
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return c
}

func pool(t *testing.T, path string) *x509.CertPool {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	p := x509.NewCertPool()
	if !p.AppendCertsFromPEM(b) {
		t.Fatalf("%s holds no certificate", path)
	}
	return p
}

func verify(c *x509.Certificate, host string, roots *x509.CertPool, u x509.ExtKeyUsage) error {
	_, err := c.Verify(x509.VerifyOptions{DNSName: host, Roots: roots, KeyUsages: []x509.ExtKeyUsage{u}})
	return err
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	d.makeCerts()
	in := func(parts ...string) string { return filepath.Join(append([]string{d.certs}, parts...)...) }
	routes, clients := pool(t, in("route-trust.crt")), pool(t, in("client-trust.crt"))
	if certificate(t, in("route-ca.crt")).Equal(certificate(t, in("client-ca.crt"))) {
		t.Error("routes and clients have one authority")
	}
	hosts := map[string][]string{
		"n1": {"n1", "192.0.2.1", "10.1.2.1"}, "n2": {"n2", "192.0.2.2", "10.1.2.2"},
		"n3": {"n3", "node-three.example.org", "10.1.2.3"},
	}
	for node, names := range hosts {
		route, client := certificate(t, in(node, "route.crt")), certificate(t, in(node, "client.crt"))
		for _, h := range names {
			for _, u := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
				if err := verify(route, h, routes, u); err != nil {
					t.Errorf("the route certificate of %s is not good for %s, usage %v: %v", node, h, u, err)
				}
			}
		}
		for _, h := range append(names[:3:3], "127.0.0.1", "localhost", "bus.example.org", "192.0.2.9") {
			if err := verify(client, h, clients, x509.ExtKeyUsageServerAuth); err != nil {
				t.Errorf("the client certificate of %s is not good for %s: %v", node, h, err)
			}
		}
		for _, bad := range []error{
			verify(route, names[0], clients, x509.ExtKeyUsageServerAuth),
			verify(client, names[0], routes, x509.ExtKeyUsageServerAuth),
			verify(client, names[0], clients, x509.ExtKeyUsageClientAuth),
			verify(route, "n9", routes, x509.ExtKeyUsageServerAuth),
		} {
			if bad == nil {
				t.Errorf("a certificate of %s is good for what it must not be", node)
			}
		}
		if life := route.NotAfter.Sub(route.NotBefore); life > 398*24*time.Hour || life < 300*24*time.Hour {
			t.Errorf("the route certificate of %s lives for %v", node, life)
		}
		for _, kind := range []string{"route", "client"} {
			if _, err := tls.LoadX509KeyPair(in(node, kind+".crt"), in(node, kind+".key")); err != nil {
				t.Errorf("%s of %s: %v", kind, node, err)
			}
		}
	}
	for path, what := range tree(t, d.certs) {
		if !strings.HasPrefix(what, "-rw-------") && !strings.HasPrefix(what, "drwx------") {
			t.Errorf("%s can be read by others: %s", path, what[:10])
		}
	}
	if pass := strings.TrimSpace(d.read(in("cluster.pass"))); len(pass) != 48 {
		t.Errorf("the password has %d characters", len(pass))
	}
}

func TestRestoreRefusesADamagedBackup(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	from := filepath.Join(d.dir, "backup")
	d.refused("is not a backup", "backup-cluster.sh", "restore", "--nodes", d.nodes, "--from", from, "--yes")
	content := "not what was saved"
	sum := sha256.Sum256([]byte("what was saved"))
	d.write(filepath.Join(from, "n1.tar.gz"), content, 0o600)
	d.write(filepath.Join(from, "SHA256SUMS"), hex.EncodeToString(sum[:])+"  n1.tar.gz\n", 0o600)
	d.refused("damaged", "backup-cluster.sh", "restore", "--nodes", d.nodes, "--from", from, "--yes")
}

// TestUnitAllowsEnoughFiles: a flood of connections must reach the limit of nats-server, 65,536,
// before the process runs out of file descriptors.
func TestUnitAllowsEnoughFiles(t *testing.T) {
	t.Parallel()
	unit, err := os.ReadFile("membershipd.service")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^LimitNOFILE=(\d+)$`).FindSubmatch(unit)
	if m == nil {
		t.Fatal("the unit has no LimitNOFILE")
	}
	if n, err := strconv.Atoi(string(m[1])); err != nil || n < 2*server.DEFAULT_MAX_CONNECTIONS {
		t.Errorf("LimitNOFILE is %s: want at least twice %d", m[1], server.DEFAULT_MAX_CONNECTIONS)
	}
}

// docs is the folder of the manual.
const docs = "../../../docs/"

// manual joins all pages of the manual.
func (d desk) manual() string {
	d.t.Helper()
	pages, err := filepath.Glob(docs + "*.md")
	if err != nil {
		d.t.Fatal(err)
	}
	var all strings.Builder
	for _, name := range pages {
		all.WriteString("\n" + d.read(name))
	}
	return all.String()
}

// TestManualHasTheSectionsOfAlerts checks that an operator can find each section whose title an alert quotes. The
// unit links to troubleshoot.md, and the units of earlier releases link to README.md.
func TestManualHasTheSectionsOfAlerts(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	// Installed copies of the rules keep quoting these titles, even if the current rules stop doing so.
	titles := []string{"A clock was wrong", "A store is damaged", "Backup and restore", "Messages are lost",
		"Rebuild a node from the others", "Replace a CA", "Replace a dead host", "Replicas differ"}
	rules := strings.Join(strings.Fields(d.read("../alerts/unibus.rules.yml")), " ")
	for _, m := range regexp.MustCompile(`[Ff]ollow "([^"]+)"`).FindAllStringSubmatch(rules, -1) {
		titles = append(titles, m[1])
	}
	slices.Sort(titles)
	manual := d.manual()
	for _, title := range slices.Compact(titles) {
		if !strings.Contains(manual, "# "+title+"\n") {
			t.Errorf("the manual has no section %q", title)
		}
		anchor := "#" + strings.ReplaceAll(strings.ToLower(title), " ", "-")
		for _, page := range []string{"README.md", docs + "troubleshoot.md"} {
			if !strings.Contains(d.read(page), anchor+")") {
				t.Errorf("%s has no link to the section %q", page, title)
			}
		}
	}
}

// TestManualIsAboutTheseScripts checks that the manual names only scripts and options that exist.
func TestManualIsAboutTheseScripts(t *testing.T) {
	t.Parallel()
	d := newDesk(t, filled)
	page := d.manual()
	usage := map[string]string{}
	for _, s := range scripts {
		usage[s] = d.must(s, "--help")
	}
	command := regexp.MustCompile(`\./([a-z-]*cluster[a-z-]*\.sh)([^\n` + "`" + `#]*)`)
	option := regexp.MustCompile(`--[a-z-]+`)
	found := command.FindAllStringSubmatchIndex(page, -1)
	if len(found) < 10 {
		t.Errorf("the manual has %d commands", len(found))
	}
	for _, m := range found {
		script, args := page[m[2]:m[3]], page[m[4]:m[5]]
		if !slices.Contains(scripts, script) {
			t.Errorf("the manual calls %s, which is not there", script)
			continue
		}
		for _, o := range option.FindAllString(args, -1) {
			if !strings.Contains(usage[script], o) {
				t.Errorf("%s does not know %s", script, o)
			}
		}
	}
}
