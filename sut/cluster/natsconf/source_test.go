package natsconf_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/conf"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/cluster/program"
)

func read(t *testing.T, s natsconf.Source) (c *cluster.ServerConfig, notes string) {
	t.Helper()
	c, all, err := s.Read()
	if err != nil {
		t.Fatal(err)
	}
	return c, strings.Join(all, "\n")
}

func beside(t *testing.T, path, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// outward has the settings that name a host or a file.
const outward = `
	listen: "192.0.2.1:4222", client_advertise: "192.0.2.1:1", http: "192.0.2.1:8222"
	remote_syslog: "udp://192.0.2.1:514", logfile: "/host/log", pidfile: "/host/pid", ports_file_dir: "/host/ports"
	jetstream: { store: "/host/js", tpm: { keys_file: "/host/keys" } }
	tls: { cert_file: "/host/c", key_file: "/host/k", ca_file: "/host/ca", ocsp_peer: true, verify: true }
	ocsp: { url = "http://192.0.2.1" }, ocsp_cache: { local_store: "/host/ocsp" }
	resolver: "URL(http://192.0.2.1/)", resolver_tls: { ca_file: "/host/ca" }
	cluster: { name: a, net: "192.0.2.1", port: 6222, routes: ["nats://192.0.2.2"], tls: { ca_file: "/host/ca" } }
	gateway: { name: a, port: 7222, gateways: [{name: b, urls: ["nats://192.0.2.3"]}] }
	leaf: { remotes: [{url: "ws://192.0.2.4", creds: "/host/creds", proxy: { url: "http://192.0.2.5" }}] }
	ws: { listen: "192.0.2.1:443", tls: { cert_file: "/host/c", key_file: "/host/k" } }, mqtt: { port: 1883 }`

func TestNothingLeadsOutside(t *testing.T) {
	for _, content := range []string{outward, regexp.MustCompile(`\w+: `).ReplaceAllStringFunc(outward, strings.ToUpper)} {
		c, notes := read(t, natsconf.Source{File: file(t, content)})
		if kept := fmt.Sprint(c); regexp.MustCompile(`(?i)192\.0\.2|/host|ocsp|1883`).MatchString(kept) {
			t.Errorf("nodes get %s", kept)
		}
		for name := range strings.FieldsSeq(`listen remote_syslog log_file jetstream.store_dir jetstream.tpm tls.verify
			tls.ocsp_peer resolver_tls cluster.routes gateway.gateways leafnodes.remotes.proxy websocket mqtt`) {
			if !strings.Contains(notes, name) {
				t.Errorf("no note names %s:\n%s", name, notes)
			}
		}
	}
	if s, _ := natsconf.Confine(cluster.Settings{"Root": "eyJ"}); s["resolver"] != "MEMORY" {
		t.Errorf("nodes would ask the operator's account server: %v", s)
	}
}

func TestSpellingsMeanTheSame(t *testing.T) {
	const accounts = "accounts { A { jetstream: true, exports: [{stream: a}], users: [{user: u, password: p}] } }\n"
	const clean = "jetstream { max_file: 1GB, sync_interval: always }\n" + accounts
	want, _ := read(t, natsconf.Source{File: file(t, clean)})
	for name, content := range map[string]string{
		"aliases": "JetStream { Max_File_Store: 1GB }\njetstream { SYNC: always }\n" +
			strings.NewReplacer("users", "Users", "password", "PASS").Replace(accounts),
		"variables": "SYSTEM = u\n" + strings.NewReplacer("{stream: a}", "{s: a, stream: $s}", "user: u", "user: $SYSTEM",
			"A {", "on: true, A {", "jetstream: true", "jetstream: $on", "1GB", "$TEST_SIZE").Replace(clean),
		"Notepad": "\ufeff" + strings.ReplaceAll(clean, "\n", "\r\n"),
		"include": "# include absent.conf\nINCLUDE 'in UTF-16.conf' // include absent.conf",
	} {
		path := file(t, content)
		beside(t, path, "in UTF-16.conf", "\xff\xfe"+strings.Join(strings.Split(clean, ""), "\x00")+"\x00")
		got, notes := read(t, natsconf.Source{File: path, Env: map[string]string{"TEST_SIZE": "1GB"}})
		if !reflect.DeepEqual(got, want) || notes != "" {
			t.Errorf("%s gives\n%v, want\n%v\n%s", name, got, want, notes)
		}
	}
}

func TestRefusalsOfTheServerAndLimits(t *testing.T) {
	doubling := "v0: [a, a]\n"
	for i := range 40 {
		doubling += fmt.Sprintf("v%d: [$v%d, $v%[2]d]\n", i+1, i)
	}
	for _, c := range []struct{ content, other, want string }{
		{"jetstream { include b.conf }", "\nsync_intervall: 1", `b.conf:2: unknown field "sync_intervall"`},
		{"\nwebsocket { prot: 1 }", "", `nats.conf:2: unknown field "prot"`},
		{"max_payload: large", "", "nats.conf:1: max_payload has a value of the wrong type"},
		{"max_payload: 8MB, max_pending: 1MB", "", "cannot be higher than max_pending"},
		{"system_account: SYS", "", "error resolving system account"},
		{"tls { cert_file: a.pem }", "", "missing 'key_file'"},
		{"accounts { $SYS { jetstream: true } }", "", "JetStream in the system account"},
		{"include b.conf", "a {", "b.conf', Parse error"},
		{"include b.conf", "include ./nats.conf", "the includes form a cycle"},
		{doubling, "", "too large"},
		{"a: " + strings.Repeat("[", 100) + strings.Repeat("]", 100), "", "too large"},
	} {
		path := file(t, c.content)
		beside(t, path, "b.conf", c.other)
		if _, _, err := natsconf.Read(path, "", ""); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40q: %v, want %q", c.content, err, c.want)
		}
	}
}

func TestAnotherServerDecidesForItself(t *testing.T) {
	path := file(t, `jetstream { new_wait: "2s", new_url: "s3://192.0.2.1" }`)
	for _, server := range []string{program.LatestServer, "v2.10.0"} {
		if _, _, err := (natsconf.Source{File: path, Server: server}).Read(); err == nil {
			t.Errorf("%s takes unknown keys", server)
		}
	}
	c, notes := read(t, natsconf.Source{File: path, Server: "./fork"})
	if fmt.Sprint(c.Settings["jetstream"]) != "map[new_wait:2s]" || !strings.Contains(notes, "jetstream.new_url") {
		t.Errorf("a fork gets %v, with the notes %s", c.Settings, notes)
	}
}

func TestFlags(t *testing.T) {
	path := file(t, "jetstream { enabled: false, max_mem: 5 }, authorization { token: old }, port: $TEST_PORT")
	c, notes := read(t, natsconf.Source{Dir: filepath.Dir(path), Args: strings.Fields(
		"nats-server -c /only/there/nats.conf --js -sd /data --auth=new -cluster_name east --routes nats://192.0.2.1")})
	const want = "map[authorization:map[token:new] cluster:map[name:east] jetstream:map[max_mem:5]]"
	if fmt.Sprint(c.Settings) != want || !strings.Contains(notes, "--routes, -sd, port") ||
		strings.Contains(notes, "turned on") {
		t.Errorf("%v, with the notes\n%s", c.Settings, notes)
	}
	for args, want := range map[string]string{
		"--jetsream": "not defined: -jetsream", "-js true": "unrecognized command", "-t": "does not run a server",
		"--user a --auth b": "Cannot have a user/pass and token",
	} {
		if _, _, err := (natsconf.Source{Args: strings.Fields(args)}).Read(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestStreamRules(t *testing.T) {
	for content, want := range map[string]cluster.StreamRules{
		`jetstream { max_file: "1G" }`:                                            {},
		"jetstream { max_file_store: 0 }":                                         {MemoryOnly: true},
		`jetstream { limits { duplicate_window: "30s" } }`:                        {Duplicates: 30 * time.Second},
		"accounts { A { jetstream { disk: 0, mem: 24MB, max_bytes: true } } }":    {MemoryOnly: true, MaxBytes: 1 << 20},
		"accounts { A { jetstream { max_bytes: on, disk_max_stream_bytes: 9 } }}": {MaxBytes: 9},
	} {
		c, _ := read(t, natsconf.Source{File: file(t, content)})
		if got := c.Streams[cluster.Spec{Config: c}.Account()]; got != want {
			t.Errorf("%s: %+v, want %+v", content, got, want)
		}
	}
}

func TestResolverWithoutAccounts(t *testing.T) {
	dir := t.TempDir()
	_, credentials := writeJWTs(t, dir)
	path := filepath.Join(dir, "nats.conf")
	beside(t, path, "nats.conf", "operator: operator.jwt\nresolver { type: full, dir: absent }")
	_, _, err := natsconf.Read(path, "", credentials)
	if !errors.Is(err, natsconf.ErrResolver) || !strings.Contains(err.Error(), "absent has no account JWTs") {
		t.Error(err)
	}
}

func TestEncodeKeepsTextAsText(t *testing.T) {
	const odd = "$a \"b\": 1, \\ \u2028 \x01 \xff > #"
	want := cluster.Settings{odd: cluster.Settings{odd: []any{odd + "\n'\x00", 0.5, true, "", int64(1)}}}
	content, err := natsconf.Encode(want)
	if got, unread := conf.Parse(string(content)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s gives %q (%v, %v)", content, got, err, unread)
	}
}
