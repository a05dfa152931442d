package checkup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// testAccounts has users whose passwords are their names.
const testAccounts = `
accounts {
  APP { jetstream: enabled, users: [{user: app, password: app}] }
  $SYS { users: [{user: sys, password: sys}] }
}
`

// testCluster is servers in this process.
type testCluster []*server.Server

// startNode starts a server with JetStream and a monitoring port. js is added to its jetstream
// block, and config to its file.
func startNode(t *testing.T, name, js, config string) *server.Server {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "nats.conf")
	noError(t, os.WriteFile(file, fmt.Appendf(nil, `server_name: %s, listen: "127.0.0.1:-1", http: "127.0.0.1:-1"
		jetstream { store_dir: %q, max_file_store: 1GB, max_memory_store: 64MB
		%s }
		%s`, name, dir, js, config), 0o600))
	options, err := server.ProcessConfigFile(file)
	noError(t, err)
	options.NoLog, options.NoSigs = true, true
	s, err := server.NewServer(options)
	noError(t, err)
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal(name, "does not start")
	}
	return s
}

// startCluster starts n1, n2 and n3 with the same config, such as testAccounts, and waits until
// they can take replicas.
func startCluster(t *testing.T, config string) (c testCluster) {
	t.Helper()
	routes := `"nats://127.0.0.1:0"` // JetStream wants a route of the first server too
	for _, name := range []string{"n1", "n2", "n3"} {
		s := startNode(t, name, "", config+"\n"+`cluster { name: east, listen: "127.0.0.1:-1", routes: [`+routes+"] }")
		c = append(c, s)
		routes = fmt.Sprintf(`"nats://%s"`, c[0].ClusterAddr())
	}
	eventually(t, "a meta group of three", func() bool {
		const routes = 2 * (server.DEFAULT_ROUTE_POOL_SIZE + 1)
		return slices.ContainsFunc(c, func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == len(c) }) &&
			!slices.ContainsFunc(c, func(s *server.Server) bool { return !s.JetStreamIsCurrent() || s.NumRoutes() < routes })
	})
	return c
}

// connect logs in at the first server.
func (c testCluster) connect(t *testing.T, user string) Connection {
	t.Helper()
	return loginAt(t, Login{URL: c[0].ClientURL(), User: user, Password: user})
}

func (c testCluster) jetStream(t *testing.T, user string) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(c.connect(t, user).Conn, jetstream.WithDefaultTimeout(time.Minute))
	noError(t, err)
	return js
}

func (c testCluster) monitor() Monitor {
	m := Monitor{Timeout: 20 * time.Second}
	for _, s := range c {
		m.URLs = append(m.URLs, s.MonitorAddr().String())
	}
	return m
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !holds() {
		if !await.Sleep(ctx, 20*time.Millisecond) {
			t.Fatal("waited in vain for", what)
		}
	}
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// addFilled adds a stream with a message and a consumer.
func addFilled(t *testing.T, js jetstream.JetStream, config jetstream.StreamConfig) {
	t.Helper()
	st, err := js.CreateStream(t.Context(), config)
	noError(t, err)
	_, err = st.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "reader"})
	noError(t, err)
	_, err = js.Publish(t.Context(), config.Name, []byte("hello"), jetstream.WithRetryAttempts(100))
	noError(t, err)
}

func loginAt(t *testing.T, l Login) Connection {
	t.Helper()
	c, err := Connect(l, 20*time.Second)
	noError(t, err)
	t.Cleanup(c.Close)
	return c
}

func lookOnce(t *testing.T, sources ...Source) *Report {
	t.Helper()
	s, err := look(t.Context(), sources)
	noError(t, err)
	findings, _ := judge(s, nil)
	return s.report(findings, nil)
}

func mentions(lines []string, words string) bool {
	return strings.Contains(strings.Join(lines, "\n"), words)
}
