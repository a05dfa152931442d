package membershipd

import (
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// listeningOn returns valid settings with certificates, in which one port has the given host and all other ports are
// on loopback.
func listeningOn(t *testing.T, setting, host string) Config {
	t.Helper()
	address := func(of string) string {
		if of == setting {
			return host + ":1"
		}
		return "127.0.0.1:1"
	}
	c, _ := withFiles(t, `websocket {listen: "`+address("websocket.listen")+`", no_tls: true}`)
	c.TestCluster = false
	c.ClientListen, c.ClusterListen = address("--client-listen"), address("--cluster-listen")
	c.HTTPListen, c.MonitorListen = address("--http-listen"), address("--monitor-listen")
	c.LeafnodeListen = address("--leafnode-listen")
	c.TLSCert, c.TLSKey = "client.crt", "client.key"
	c.ClusterTLSCert, c.ClusterTLSKey, c.ClusterTLSCA = "route.crt", "route.key", "route-ca.crt"
	return c
}

func TestAServerThatLacksFixesListensOnlyOnLoopback(t *testing.T) {
	lacksFixes := len(workaround.UnguardedBugs()) > 0
	for _, setting := range []string{"--client-listen", "--cluster-listen", "--leafnode-listen", "websocket.listen",
		"--http-listen", "--monitor-listen"} {
		for host, exposed := range map[string]bool{"": true, "0.0.0.0": true, "[::]": true, "192.0.2.1": true,
			"n1.example.org": true, "127.0.0.1": false, "127.0.0.9": false, "[::1]": false, "localhost": false} {
			c := listeningOn(t, setting, host)
			err := checkServerFixes(c.exposedAddresses(), 14)
			if (err != nil) != exposed || exposed && !strings.HasPrefix(err.Error(), setting) {
				t.Errorf("%s on %q with missing fixes: %v", setting, host, err)
			}
			if err := c.Check(); errors.Is(err, ErrConfig) != (exposed && lacksFixes) {
				t.Errorf("%s on %q with this build: %v", setting, host, err)
			}
			c.TestCluster = true
			if err := c.Check(); err != nil {
				t.Errorf("%s on %q in a test cluster: %v", setting, host, err)
			}
		}
	}
}

func TestPlainTextStaysOnLoopback(t *testing.T) {
	for _, tc := range []struct{ setting, without, want string }{
		{"--client-listen", "clients", "--tls-cert"},
		{"--client-listen", "routes", ""},
		{"--cluster-listen", "routes", "--cluster-tls-cert"},
		{"--cluster-listen", "clients", ""},
		{"--leafnode-listen", "clients", "--tls-cert"},
		{"websocket.listen", "clients", ""}, // its no_tls is as explicit as the flag
		{"--http-listen", "clients", ""},
		{"--monitor-listen", "clients", ""},
	} {
		for _, host := range []string{"", "0.0.0.0", "[::]", "192.0.2.1", "127.0.0.1"} {
			c := listeningOn(t, tc.setting, host)
			if tc.without == "clients" {
				c.TLSCert, c.TLSKey = "", ""
			} else {
				c.ClusterTLSCert, c.ClusterTLSKey, c.ClusterTLSCA = "", "", ""
			}
			refused := tc.want != "" && host != "127.0.0.1"
			err := c.checkEncrypted(c.exposedAddresses())
			if (err != nil) != refused || refused && !strings.Contains(err.Error(), "without "+tc.want) {
				t.Errorf("%+v on %q: %v", tc, host, err)
			}
			c.NoTLS = true
			if err := c.checkEncrypted(c.exposedAddresses()); err != nil {
				t.Errorf("%+v on %q with --no-tls: %v", tc, host, err)
			}
		}
	}
}
