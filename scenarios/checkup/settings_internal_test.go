package checkup

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func settingCases() []checkCase {
	return []checkCase{
		{name: "a full disk", change: func(s *snapshot) { s.node("n2").JS.Storage = 990 << 20 },
			finds: []string{"storage-full"}, says: "n2 uses 97% of its disk limit (990 MB of 1 GB)"},
		{name: "an old certificate", change: func(s *snapshot) {
			s.node("n1").Cluster.CertExpiry = s.node("n1").Now.Add(-time.Hour)
		}, finds: []string{"certificate-ends"}, says: "the certificate for routes of n1"},
		{name: "many connections", change: func(s *snapshot) { s.node("n3").Connections = 60000 },
			finds: []string{"connections-full"}},
		{name: "open to the network", change: func(s *snapshot) {
			s.node("n1").Host, s.node("n1").Auth, s.node("n1").Cluster.Host = "0.0.0.0", false, "0.0.0.0"
		}, finds: []string{"no-authentication", "no-tls"}, says: "n1 does not encrypt its port for routes"},
		{name: "certificates of other ports", change: func(s *snapshot) {
			n := s.node("n1")
			end := n.Now.Add(time.Hour)
			n.Leaf.CertExpiry, n.Gateway.CertExpiry, n.Websocket.CertExpiry = end, end, end
		}, finds: []string{"certificate-ends"}, says: "the certificate for websockets of n1"},
		{name: "an open websocket", change: func(s *snapshot) {
			ws := &s.node("n1").Websocket
			ws.listener, ws.NoTLS = listener{Host: "0.0.0.0", Port: 8080, NoAuthUser: "guest"}, true
		}, finds: []string{"no-authentication", "no-tls"}, says: "n1 sets no_auth_user to guest for websockets"},
		{name: "a client's certificate is a login", change: func(s *snapshot) {
			s.node("n1").listener, s.node("n1").Auth = listener{Host: "0.0.0.0", TLS: true, Verify: true}, false
		}},
		{name: "no store_dir", change: storedIn("/tmp/nats/jetstream"), finds: []string{"temporary-store"}, says: "n1 has"},
		{name: "shared memory", change: storedIn("/dev/shm/jetstream"), finds: []string{"temporary-store"}},
		{name: "Windows", change: storedIn(`C:\Windows\TEMP\nats\jetstream`), finds: []string{"temporary-store"}},
		{name: "a store that lasts", change: storedIn("/srv/temperatures/nats/jetstream")},
		{name: "async", change: func(s *snapshot) { s.stream("ORDERS").Config.PersistMode = "async" },
			finds: []string{"async-persist"}, says: "ORDERS"},
		{name: "two replicas", change: func(s *snapshot) {
			s.Streams = []stream{{streamInfo: streamInfo{Config: streamConfig{Name: "PAIR", Replicas: 2}}}}
		}, finds: []string{"even-replicas"}, says: "nats stream edit PAIR --replicas 3"},
		{name: "three zones", change: tagged("az:a", "az:b", "az:c")},
		{name: "tags that are no zones", change: tagged("disk:ssd", "disk:ssd", "disk:ssd")},
		{name: "racks of the same name in three zones", change: tagged("rack:1 az:a", "rack:1 az:b", "rack:1 az:c")},
		{name: "one zone", change: tagged("az:a", "az:a", "az:a"),
			finds: []string{"one-zone"}, says: "ORDERS has 3 of its 3 replicas in az:a"},
		{name: "a majority in one zone", change: tagged("zone=a", "zone=b", "zone=b"),
			finds: []string{"one-zone"}, says: "ORDERS has 2 of its 3 replicas in zone=b"},
		{name: "a full account", change: using("", 1000), finds: []string{"account-full"}, says: "uses 100% of its disk"},
		{name: "a tier counts one replica", change: using("R3", 1000)},
		{name: "a full tier", change: using("R3", 2700), finds: []string{"account-full"}, says: "its largest stream is"},
		{name: "large messages", change: func(s *snapshot) { s.node("n1").MaxPayload = 64 << 20 },
			finds: []string{"large-payload"}},
	}
}

// tagged gives each server its tags.
func tagged(tags ...string) func(*snapshot) {
	return func(s *snapshot) {
		for i := range s.Nodes {
			s.Nodes[i].Tags = strings.Fields(tags[i])
		}
	}
}

// using gives the account of ORDERS a tier with a limit of 1,000 bytes.
func using(name string, bytes uint64) func(*snapshot) {
	return func(s *snapshot) {
		k, used := s.stream("ORDERS").key(), tier{Storage: bytes}
		used.Limits.Storage = 1000
		s.Accounts = []account{{Realm: k.realm, Name: k.account, Tiers: map[string]tier{name: used}}}
	}
}

func TestAnonymousLogin(t *testing.T) {
	t.Parallel()
	for config, open := range map[string]bool{
		testAccounts:                       false,
		testAccounts + "no_auth_user: app": true,
		"accounts { $SYS { users: [{user: sys, password: sys}] } }": true,
	} {
		c := testCluster{startNode(t, "n1", "", config)}
		for _, source := range []Source{c.connect(t, "sys"), c.monitor()} {
			s, err := look(t.Context(), []Source{source})
			noError(t, err)
			s.node("n1").Host = "0.0.0.0" // loopback is no finding
			probeAnonymousLogins(t.Context(), s)
			if f := noAuthentication(s); (len(f) > 0) != open || !s.node("n1").anonymous.conclusive {
				t.Errorf("%T finds %v, and skips %v, with %s", source, f, s.skips, config)
			}
		}
	}
}

func storedIn(dir string) func(*snapshot) {
	return func(s *snapshot) { s.node("n1").JS.Config.StoreDir = dir }
}

func TestPortsBesideThatOfClients(t *testing.T) {
	const mqtt = `"mqtt": {"host": "0.0.0.0", "port": 1883, "tls_timeout": 2`
	for _, c := range []struct{ varz, says, omits string }{
		{mqtt + `}`, "does not encrypt its port for MQTT", "certificates for MQTT"},
		{mqtt + `, "tls_cert_not_after": "2099-01-01T00:00:00Z"}`, "authentication for MQTT", "does not encrypt"},
		{mqtt + `}, "version": "2.11.9"`, "TLS for MQTT", "does not encrypt"},
		{mqtt + `, "host": "127.0.0.1"}`, "", "for MQTT"},
		{`"websocket": {"host": "0.0.0.0", "port": 443}`, "authentication for websockets", "does not encrypt"},
		{`"leaf": {"host": "0.0.0.0", "port": 7422}`, "authentication for leaf nodes", "for MQTT"},
	} {
		s := recorded(t, healthy)
		noError(t, json.Unmarshal([]byte("{"+c.varz+"}"), &s.node("n1").varz))
		text := fmt.Sprint(noTLS(s), noAuthentication(s), expiringCertificates(s), s.skipped())
		if !strings.Contains(text, c.says) || strings.Contains(text, c.omits) {
			t.Errorf("%s: want %q without %q: %s", c.varz, c.says, c.omits, text)
		}
	}
}
