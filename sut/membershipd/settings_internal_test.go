package membershipd

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// withFiles reads a.conf, beside b.conf and so on, for a node with the flags --name n1 and --sync 2m.
func withFiles(t *testing.T, texts ...string) (c Config, problems string) {
	t.Helper()
	dir := t.TempDir()
	for i, text := range texts {
		putFile(t, filepath.Join(dir, fmt.Sprintf("%c.conf", 'a'+i)), text, 0o600)
	}
	c = DefaultConfig()
	c.TestCluster = true // the files may leave the default addresses as they are
	c.Name, c.Sync, c.DataDir, c.ClusterPassFile, c.Routes = "n1", "2m", "data", "pass", []string{"n1:6222"}
	err := c.ReadSettings(filepath.Join(dir, "a.conf"), func(flag string) bool { return flag == "name" || flag == "sync" })
	if err == nil {
		err = c.Check()
	}
	_, all := c.Settings()
	if err != nil {
		if all = append(all, err.Error()); !errors.Is(err, ErrConfig) {
			t.Errorf("not an error of the configuration: %v", err)
		}
	}
	return c, strings.ReplaceAll(strings.Join(all, "\n"), dir+"/", "")
}

func TestSettingsAsUsersWriteThem(t *testing.T) {
	t.Setenv("STORE_KEY", "hunter2")
	c, problems := withFiles(t, "\ufeff"+strings.ReplaceAll(`BIG = 4MB // a variable
		Max_Payload: $BIG, server_name: n1, listen: "127.0.0.1:4333", http_port: 8222, trace: false
		client_advertise: "192.0.2.1", ping_interval: "1m", authorization {timeout: 2}
		cluster {port: 6333, routes: [nats-route://n2:6333, "nats://n1:6333"], compression: s2_fast}
		JetStream {EK: $STORE_KEY, include 'b.conf'; cipher: AES, sync: "120s", max_file: 2GB}`, "\n", "\r\n"),
		`{"limits": {"max_ack_pending": 7, "batch": {"max_msgs": 2000}}} # JSON`)
	o, err := serverOptions(c, 3, "", nil)
	if problems != "" || err != nil {
		t.Fatal(problems, err)
	}
	got := fmt.Sprintln(c.clientLimits().Payload, o.Port, c.MonitorListen, o.ClientAdvertise, o.PingInterval,
		o.AuthTimeout, o.Cluster.Port, c.Routes, o.Cluster.Compression.Mode, o.JetStreamKey, o.JetStreamCipher,
		o.JetStreamMaxStore, o.JetStreamLimits.MaxAckPending, o.JetStreamLimits.MaxBatchSize)
	want := fmt.Sprintln(4<<20, 4333, "127.0.0.1:8222", "192.0.2.1:4333", time.Minute, 2,
		6333, "[n1:6333 n2:6333]", "s2_fast", "hunter2", server.AES, 2<<30, 7, 2000)
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}

func TestSettingsThatAreRefused(t *testing.T) {
	for _, c := range [][]string{ // the file, then all that must be said
		{"mqtt {port: 1883}\ninclude b.conf\nmax_paylod: 1\nserver_name: n2\nping_max: x", "a.conf:1: mqtt: MQTT clients",
			"b.conf:2: No_Auth_User: every client", "a.conf:3: max_paylod: unknown setting: did you mean max_payload?",
			"a.conf:4: server_name: the file says n2, but --name or its variable says n1", "a.conf:5: ping_max: want a whole"},
		{"jetstream {key: hunter2}\njetstream {max_file: 1GB}", "a.conf:1: jetstream: a.conf:2 replaces this whole block"},
		{"jetstream {key: hunter2, key: hunter3}", "a.conf:1: key: a.conf:1 replaces this value"},
		{"\"debug\": true\n\"debug\": false", "a.conf:1: debug: a.conf:2 replaces"},
		{"max_subs: 20\nmax_subscriptions: 30", "max_subs at a.conf:1 is the same setting"},
		{"port: 1\nlisten: 2", "a.conf:1: port: listen sets the same"},
		{"\njetstream {key: $hunter2}", "a.conf:2: variable reference"},
		{"jetstream {key: $NOT_SET}", "'NOT_SET' can not be found"},
		{"jetstream {key: \"hunter2}", "a.conf:1: the file ends within"},
		{"jetstream {key: hunter2", "a.conf:1: the file ends within"},
		{"max_payload: 8mbb", "a.conf:1: "},
		{"jetstream {key: \"\"}", "jetstream.key: want text"},
		{"jetstream {prev_key: hunter2, cipher: aes, domain: x}", "needs jetstream.key", "not encrypted", "$JS.DOMAIN.API"},
		{"jetstream {limits {duplicate_window: \"1s\"}, unique_tag: az}", "at least 2m0s", "none of server_tags"},
		{"jetstream {key: '$hunter2'}", "must not be in quotes"},
		{"jetstream: disabled", "stored in JetStream"},
		{"cluster {routes: [\"nats://u:hunter2@n1:1\"], authorization {password: hunter2}}", "without a user", "-pass-file"},
		{"include a.conf", "the includes form a cycle"},
		{"include c.conf", "a.conf:1: open c.conf"},
		{"max_payload: 65MB", "want 64KB to 64MB"},
		{"ws {no_tls: true, origin: nowhere}", "ws: needs a port", "ws.origin: unable to parse"},
		{"ws {port: -1}", "ws.port: the port"},
		{"ws {port: 443}", "ws: needs a block tls"},
		{"ws {port: 80, no_tls: true}\ntls {cert_file: a, key_file: b, ca_file: c, verify: true}", "without the certificate"},
	} {
		_, got := withFiles(t, c[0], "\nNo_Auth_User: guest")
		for _, want := range c[1:] {
			if !strings.Contains(got, want) || strings.Contains(got, "hunter") {
				t.Errorf("%q: want %q and no secret, got:\n%s", c[0], want, got)
			}
		}
	}
}

// tightest has the least values that the daemon takes, and large messages.
const tightest = `
	max_payload: 2MB, max_control_line: 1KB, max_connections: 16, max_subs: 16, max_sub_tokens: 16, debug: true
	server_tags: ["az:%s"], websocket {listen: %q, no_tls: true}
	jetstream {
	  key: hunter2, unique_tag: az, max_buffered_msgs: 1000, request_queue_limit: 1000
	  limits {max_ack_pending: 1, max_request_batch: 1, max_ha_assets: 32, default_max_consumers: 32}
	}`

func TestSettingsHaveTheirEffect(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var urls []string
	logs := &lockedBuffer{}
	c := newInProcess(t, func(m *Config) {
		p, err := loopback.Reserve()
		must(err)
		t.Cleanup(func() { _ = p.Release() })
		urls, m.Log = append(urls, "ws://"+p.Addr), slog.New(slog.NewTextHandler(logs, nil))
		must(m.ReadSettings(putFile(t, m.DataDir+".conf", fmt.Sprintf(tightest, m.Name, p.Addr), 0o600), nil))
	})
	c.startAll()
	putFile(t, c.confs[0].DataDir+".conf", "", 0o600)
	c.nodes[0].Reload()

	key, public := userKey(t)
	change, err := c.api(c.admin, 0).AddUser(t.Context(), control.UserAddRequest{Name: "ann", Key: public, Role: "admin"})
	must(err)
	c.wantEverywhere(t, access.Users, change)
	if _, err := servertest.Dial(urls[0]); !errors.Is(err, nats.ErrAuthorization) {
		t.Error("a websocket without a key:", err)
	}
	nc, err := servertest.Dial(urls[0], nats.Nkey(public, key.Sign),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	must(err)
	defer nc.Close()
	must(servertest.Flush(nc))
	if slices.Sort(urls); !slices.Equal(slices.Sorted(slices.Values(nc.Servers())), urls) || nc.MaxPayload() != 2<<20 {
		t.Errorf("the client knows of %v, and may send %d bytes", nc.Servers(), nc.MaxPayload())
	}
	js := servertest.JetStream(t, nc)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "BIG",
		Placement: &jetstream.Placement{Tags: []string{"az:n3"}}})
	must(err)
	_, err = js.Publish(t.Context(), "BIG", make([]byte, 2<<20))
	must(err)
	_, err = s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{MaxAckPending: 2})
	if s.CachedInfo().Cluster.Leader != "n3" || !strings.Contains(fmt.Sprint(err), "limit of 1") {
		t.Errorf("the stream is on %s; a consumer above the limit: %v", s.CachedInfo().Cluster.Leader, err)
	}
	for range 16 {
		_, err = nc.SubscribeSync("a")
		must(err)
	}
	if must(servertest.Flush(nc)); !errors.Is(nc.LastError(), nats.ErrMaxSubscriptionsExceeded) {
		t.Error("17 subscriptions:", nc.LastError())
	}
	logs.mu.Lock()
	defer logs.mu.Unlock()
	if log := logs.b.String(); strings.Contains(log, "hunter2") || !strings.Contains(log, "--config has changed") {
		t.Error("the log has the key, or lacks the changed file")
	}
}
