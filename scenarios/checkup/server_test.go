package checkup_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/checkup"
)

const config = `
server_name: n1
listen: 127.0.0.1:-1
http: 127.0.0.1:-1
jetstream { store_dir: %q, max_file_store: 1GB, max_memory_store: 64MB }
accounts {
  APP { jetstream: enabled, users: [{user: app, password: app}] }
  $SYS { users: [{user: sys, password: sys}] }
}`

func startServer(t *testing.T) *server.Server {
	t.Helper()
	dir := t.TempDir()
	file := filepath.Join(dir, "nats.conf")
	if err := os.WriteFile(file, []byte(strings.Replace(config, "%q", dir, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	options, err := server.ProcessConfigFile(file)
	if err != nil {
		t.Fatal(err)
	}
	options.NoLog, options.NoSigs = true, true
	s, err := server.NewServer(options)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	if !s.ReadyForConnections(2 * time.Minute) {
		t.Fatal("the server does not start")
	}
	return s
}

// check returns the identifiers of what is found, and the report.
func check(t *testing.T, source checkup.Source) ([]string, *checkup.Report) {
	t.Helper()
	r, err := checkup.Run(t.Context(), []checkup.Source{source}, []string{"known-bugs", "temporary-store"})
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, f := range r.Findings {
		ids = append(ids, f.ID)
	}
	return ids, r
}

func TestRealServer(t *testing.T) {
	s := startServer(t)
	connect := func(user string) checkup.Connection {
		c, err := checkup.Connect(checkup.Login{URL: s.ClientURL(), User: user, Password: user}, 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		return c
	}
	system, app := connect("sys"), connect("app")
	monitor := checkup.Monitor{URLs: []string{"http://" + s.MonitorAddr().String()}, Timeout: 10 * time.Second}

	if ids, _ := check(t, system); len(ids) > 0 {
		t.Errorf("a healthy server has findings: %q", ids)
	}
	js, err := app.Conn.JetStream()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.AddStream(&nats.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
		t.Fatal(err)
	}
	for _, source := range []checkup.Source{system, monitor} {
		ids, r := check(t, source)
		if !slices.Equal(ids, []string{"one-replica", "sync-interval"}) || len(r.Skipped)+len(r.Missing) > 0 {
			t.Errorf("%T finds %q, skips %v and misses %q", source, ids, r.Skipped, r.Missing)
		}
	}
	if ids, r := check(t, app); !slices.Equal(ids, []string{"one-replica"}) || len(r.Missing) != 1 {
		t.Errorf("a user of the account finds %q, and misses %q", ids, r.Missing)
	}
}
