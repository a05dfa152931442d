//go:build long

package backupbench_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/child"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const clusterSize = 3

// A cluster is three server processes and a client.
type cluster struct {
	binary string
	login  []string // the daemon's flags for connecting as an administrator
	js     jetstream.JetStream

	monitors []string // the addresses of nats-server's monitoring ports
}

// startDaemons starts membershipd with its default settings.
func startDaemons(b *testing.B) *cluster {
	c := &cluster{binary: build(b, cmp.Or(os.Getenv("UNIBUS_TEST_DAEMON"), "membershipd"))}
	key, err := nkeys.CreateUser()
	must(b, err)
	public, err := key.PublicKey()
	must(b, err)
	seed, err := key.Seed()
	must(b, err)
	keysFile, passFile := writeFile(b, public+" admin\n"), writeFile(b, nuid.Next())
	clients, routes, http := addresses(b), addresses(b), addresses(b)
	for i := range clusterSize {
		c.startNode(b, "serve", "--name", fmt.Sprint("n", i), "--data-dir", b.TempDir(), "--client-listen", clients[i],
			"--cluster-listen", routes[i], "--http-listen", http[i], "--routes", strings.Join(routes, ","),
			"--cluster-pass-file", passFile, "--static-keys-file", keysFile)
	}
	c.login = []string{"--server", "nats://" + clients[0], "--nkey-file", writeFile(b, string(seed))}
	c.connect(b, clients[0], nats.Nkey(public, key.Sign))
	return c
}

// startPlain starts nats-server with its default sync interval.
func startPlain(b *testing.B) *cluster {
	c := &cluster{binary: build(b, "nats-server@v"+server.VERSION), monitors: addresses(b)}
	clients, routes := addresses(b), addresses(b)
	for i := range clusterSize {
		c.startNode(b, "-c", writeFile(b, fmt.Sprintf(`server_name: n%d, listen: %q, http: %q, jetstream { store_dir: %q }
			cluster { name: plain, listen: %q, routes: ["nats://%s"] }`,
			i, clients[i], c.monitors[i], b.TempDir(), routes[i], strings.Join(routes, `", "nats://`))))
	}
	c.connect(b, clients[0])
	return c
}

func build(b *testing.B, name string) (path string) {
	built, err := program.Resolve(b.Context(), name, program.Options{})
	must(b, err)
	return built.Path
}

func (c *cluster) command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.binary, args...)
	cmd.SysProcAttr = child.DiesWithParent()
	return cmd
}

func (c *cluster) startNode(b *testing.B, args ...string) {
	cmd := c.command(args...)
	must(b, cmd.Start())
	b.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // reports the kill
	})
}

func (c *cluster) connect(b *testing.B, address string, login ...nats.Option) {
	var nc *nats.Conn
	servertest.WaitUntil(b, c.binary+" accepts a client", func() bool {
		nc, _ = servertest.Dial("nats://"+address, login...)
		return nc != nil
	})
	b.Cleanup(nc.Close)
	c.js = servertest.JetStream(b, nc)
}

// addresses reserves one address for each node.
func addresses(b *testing.B) (all []string) {
	ports, err := loopback.ReserveAll(clusterSize)
	must(b, err)
	b.Cleanup(func() { must(b, loopback.ReleaseAll(ports)) })
	for _, port := range ports {
		all = append(all, port.Addr)
	}
	return all
}

func writeFile(b *testing.B, content string) (path string) {
	path = filepath.Join(b.TempDir(), "file")
	must(b, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
