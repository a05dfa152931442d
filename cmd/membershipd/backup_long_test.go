//go:build long

package main

import (
	"bytes"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
)

// testCluster is three processes of "membershipd serve".
type testCluster struct {
	t     *testing.T
	dir   string
	login []string
}

// freeAddresses returns n different loopback addresses on which nothing listens.
func freeAddresses(t *testing.T, n int) (addresses []string) {
	t.Helper()
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		noError(t, err)
		defer func() { noError(t, l.Close()) }() // held until all are chosen
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

// startCluster starts a cluster with the given nats-server settings, and waits until it is healthy.
func startCluster(t *testing.T, settings string) testCluster {
	t.Helper()
	program, err := os.Executable()
	noError(t, err)
	c, addresses := testCluster{t: t, dir: t.TempDir()}, freeAddresses(t, 9)
	clients, routes, endpoints := addresses[:3], addresses[3:6], addresses[6:]
	config, pass := filepath.Join(c.dir, "nats.conf"), filepath.Join(c.dir, "cluster.pass")
	noError(t, errors.Join(os.WriteFile(config, []byte(settings), 0o600), os.WriteFile(pass, []byte(rand.Text()), 0o600)))
	for i, name := range []string{"n1", "n2", "n3"} {
		cmd := exec.CommandContext(t.Context(), program, "serve", "--name", name, "--cluster-name", "test",
			"--data-dir", filepath.Join(c.dir, name), "--internal-id-file", filepath.Join(c.dir, name+".nk"),
			"--client-listen", clients[i], "--cluster-listen", routes[i], "--http-listen", endpoints[i],
			"--routes", strings.Join(routes, ","), "--cluster-pass-file", pass, "--config", config)
		var log bytes.Buffer
		cmd.Stderr = &log
		noError(t, cmd.Start())
		t.Cleanup(func() {
			if _ = cmd.Wait(); t.Failed() { // the end of the context has killed it
				t.Log(log.String())
			}
		})
	}
	for _, address := range endpoints {
		eventually(t, address+" is healthy", func() bool {
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/healthz", nil)
			noError(t, err)
			response, err := http.DefaultClient.Do(request)
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
	}
	c.login = []string{"--server", "nats://" + clients[0], "--nkey-file", filepath.Join(c.dir, "n1.nk")}
	return c
}

// run runs a command line against the cluster. DIR stands for the cluster's folder.
func (c testCluster) run(line string) (output string, code int) {
	var out bytes.Buffer
	args := append(strings.Fields(strings.ReplaceAll(line, "DIR", c.dir)), c.login...)
	code = run(c.t.Context(), args, nil, &out, &out)
	return out.String(), code
}

// want runs a command line, and checks its exit code and that its output contains the texts.
func (c testCluster) want(code int, line string, texts ...string) string {
	c.t.Helper()
	out, got := c.run(line)
	if got != code {
		c.t.Fatalf("membershipd %s ends with %d, want %d: %s", line, got, code, out)
	}
	for _, text := range texts {
		if !strings.Contains(out, text) {
			c.t.Errorf("membershipd %s does not say %q: %s", line, text, out)
		}
	}
	return out
}

func (c testCluster) newKey(name string) string {
	return strings.TrimSpace(does(c.t, "key", "new", filepath.Join(c.dir, name+".nk")))
}

// addStreams adds an administrator, who creates empty streams.
func (c testCluster) addStreams(names ...string) {
	c.t.Helper()
	c.want(exitOK, "user add rosa --role admin --nkey "+c.newKey("rosa"))
	admin, err := (&target{servers: c.login[1:2], keyFile: filepath.Join(c.dir, "rosa.nk")}).dial(c.t.Context())
	noError(c.t, err)
	defer admin.Close()
	for _, name := range names {
		config := `{"name":"` + name + `","num_replicas":1}`
		m, err := admin.Conn().Request("$JS.API.STREAM.CREATE."+name, []byte(config), patience)
		if err == nil && !bytes.Contains(m.Data, []byte(`"created"`)) {
			err = errors.New(string(m.Data))
		}
		noError(c.t, err)
	}
}

func TestBackupIsFullUnlessStreamsAreNamed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "")
	c.addStreams("A", "B")
	c.want(exitOK, "backup DIR/full.tar", "stream A", "stream B", "complete and readable")
	c.want(exitOK, "backup DIR/full.tar --all-streams", "stream A", "stream B")
	c.want(exitFailed, "backup DIR/full.tar --stream A", "has the stream B")
	c.want(exitUsage, "backup DIR/full.tar --stream=", "--stream is empty")
	c.want(exitUsage, "backup DIR/full.tar --recipient=", "--recipient is empty")
	c.want(exitUsage, "restore DIR/full.tar --stream=", "--stream is empty")
	for range 2 {
		c.want(exitOK, "backup DIR/a.tar --stream A", "PARTIAL")
	}
	c.want(exitOK, "backup verify DIR/a.tar", "PARTIAL")

	noError(t, os.Mkdir(filepath.Join(c.dir, "nightly"), 0o700))
	full := filepath.Join(c.dir, "nightly", "unibus-20260101T020000Z.tar")
	older := filepath.Join(c.dir, "nightly", "unibus-20260102T020000Z.partial.tar")
	noError(t, errors.Join(os.WriteFile(full, nil, 0o600), os.WriteFile(older, nil, 0o600)))
	c.want(exitOK, "backup DIR/nightly --keep 1 --stream A")
	left, err := filepath.Glob(filepath.Join(c.dir, "nightly", "*"))
	if err != nil || len(left) != 2 || left[0] != full || left[1] == older {
		t.Errorf("a partial backup with --keep 1 leaves %q, %v", left, err)
	}
}

func TestBackupOfEncryptedStore(t *testing.T) {
	t.Parallel()
	c := startCluster(t, `jetstream { key: "a key for a test" }`)
	c.addStreams("A", "B")
	c.want(exitFailed, "backup DIR/plain.tar", "store is encrypted", "--recipient")
	if _, err := os.Stat(filepath.Join(c.dir, "plain.tar")); err == nil {
		t.Error("the refused backup was written")
	}
	c.want(exitOK, "backup DIR/plain.tar --plain")
	admin := c // a node's key may only make backups
	admin.login = []string{"--server", c.login[1], "--nkey-file", filepath.Join(c.dir, "rosa.nk")}
	admin.want(exitFailed, "restore DIR/plain.tar --stream A --replace A", "store is encrypted", "--identity-file")
	admin.want(exitOK, "restore DIR/plain.tar --stream A --replace A --plain", "run it again to reopen")

	classic, err1 := age.GenerateX25519Identity() //nolint:staticcheck // such keys must keep working
	hybrid, err2 := age.GenerateHybridIdentity()
	noError(t, errors.Join(err1, err2))
	for identity, recipient := range map[string]string{
		classic.String(): classic.Recipient().String(), hybrid.String(): hybrid.Recipient().String(),
	} {
		noError(t, os.WriteFile(filepath.Join(c.dir, "backup.key"), []byte(identity), 0o600))
		c.want(exitOK, "backup DIR/full.age --recipient "+recipient)
		c.want(exitFailed, "backup DIR/full.age --stream A --recipient "+recipient, "may have other streams")
		c.want(exitOK, "backup DIR/a.age --stream A --recipient "+recipient) // replaces itself in the second round
		c.want(exitFailed, "backup DIR/a.age --stream B --recipient "+recipient, "may have other streams")
		c.want(exitOK, "backup verify DIR/a.age --identity-file DIR/backup.key", "PARTIAL")
	}
}
