package store_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/base/loopback"
)

// freePorts reserves ports of 127.0.0.1 for this test.
func freePorts(t *testing.T, n int) []string {
	t.Helper()
	var out []string
	for range n {
		p, err := loopback.Reserve()
		must(t, err)
		t.Cleanup(func() { must(t, p.Release()) })
		out = append(out, p.Addr)
	}
	return out
}

// cluster starts three servers that know each other.
func cluster(t *testing.T) []*server {
	t.Helper()
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	routes := freePorts(t, 3)
	var out []*server
	for i := range 3 {
		s := &server{t: t, dir: filepath.Join(t.TempDir(), "data")}
		s.configure(fmt.Sprintf(`server_name: n%d
listen: 127.0.0.1:-1
http: 127.0.0.1:-1
jetstream { store_dir: %q, max_file_store: 1GB, sync_interval: always }
cluster { name: c, listen: %q, routes: ["nats://%s"] }
`, i+1, s.dir, routes[i], strings.Join(routes, `","nats://`)))
		s.launch()
		out = append(out, s)
	}
	for _, s := range out {
		s.connect()
		s.healthy()
	}
	return out
}

func (s *server) healthy() {
	s.t.Helper()
	s.wait("health", func() error {
		resp, err := http.Get(s.ports.Monitoring[0] + "/healthz")
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("health %d", resp.StatusCode)
		}
		return nil
	})
}
