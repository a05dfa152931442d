package launch_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/pki"
)

const adminKey = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"

// certificates are those of one node. Creating them takes time, so the tests share them.
var certificates = sync.OnceValues(func() (*launch.Certificates, error) {
	c, err := launch.NewCredentials(cluster.Spec{Name: "t"})
	if err != nil {
		return nil, err
	}
	return c.Issue("n2", []string{"n2", "192.0.2.2"})
})

func testNode(t *testing.T, kind cluster.Kind) launch.Node {
	t.Helper()
	certs, err := certificates()
	if err != nil {
		t.Fatal(err)
	}
	return launch.Node{
		TLS: certs,
		ID:  "n2", DataDir: "/d", ConfDir: "/c", Password: "pass-of-the-routes",
		Spec: cluster.Spec{Build: cluster.Build{Kind: kind, Version: "v2.15.3"}, AdminKey: adminKey},
		Addr: launch.Addresses{
			Client: "192.0.2.2:4222", Cluster: "192.0.2.2:6222", HTTP: "192.0.2.2:8080", Monitor: "192.0.2.2:8222",
			ClientAdvertise: "n2:4222", ClusterAdvertise: "n2:6222", Routes: []string{"n1:6222", "n2:6222", "n3:6222"},
		},
	}
}

// value returns what follows a flag.
func value(args []string, flag string) string {
	if i := slices.Index(args, flag); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

func TestRenderMembershipd(t *testing.T) {
	n := testNode(t, cluster.Membershipd)
	l, err := launch.Render(n)
	if err != nil {
		t.Fatal(err)
	}
	if len(l.Args) == 0 || l.Args[0] != "serve" {
		t.Fatalf("arguments %q do not begin with serve", l.Args)
	}
	for flag, want := range map[string]string{
		"--name": "n2", "--data-dir": "/d", "--client-listen": "192.0.2.2:4222", "--client-advertise": "n2:4222",
		"--cluster-listen":    "192.0.2.2:6222",
		"--cluster-advertise": "n2:6222", "--http-listen": "192.0.2.2:8080", "--monitor-listen": "192.0.2.2:8222",
		"--routes": "n1:6222,n2:6222,n3:6222",
		"--store":  "kv", "--replicas": "3", "--sync": "always",
	} {
		if got := value(l.Args, flag); got != want {
			t.Errorf("%s is %q, want %q", flag, got, want)
		}
	}
	if got := content(t, l, value(l.Args, "--cluster-pass-file")); strings.TrimSpace(got) != n.Password {
		t.Errorf("the password file holds %q", got)
	}
	if got := content(t, l, value(l.Args, "--static-keys-file")); !strings.Contains(got, adminKey+" admin\n") {
		t.Errorf("the keys file holds %q", got)
	}
	if id := value(l.Args, "--internal-id-file"); id == "" || !launch.Secret(id) {
		t.Errorf("the internal identity's file %q is not known as a secret", id)
	}
	n.Spec.Replicas, n.Spec.Sync = 1, "2m0s"
	if l, err = launch.Render(n); err != nil || value(l.Args, "--replicas") != "1" || value(l.Args, "--sync") != "2m0s" {
		t.Errorf("R1 with an interval: %q, %v", l.Args, err)
	}
}

func TestRenderNATSServer(t *testing.T) {
	n := testNode(t, cluster.NATSServer)
	l, err := launch.Render(n)
	if err != nil {
		t.Fatal(err)
	}
	if len(l.Files) != 7 {
		t.Fatalf("%d files, want the configuration and six for TLS", len(l.Files))
	}
	conf := string(l.Files[0].Content)
	for _, want := range []string{
		`server_name: "n2"`, `listen: "192.0.2.2:4222"`, `http: "192.0.2.2:8222"`, `"sync_interval":"always"`,
		`"store_dir":"/d"`, `system_account: "SYS"`, `"BUS":{"jetstream":"enabled","users":[{"nkey":"` + adminKey,
		`"cert_file":"/c/tls.crt"`, `"key_file":"/c/cluster.key"`, `"ca_file":"/c/cluster-ca.crt"`, `"min_version":"1.3"`,
		`@n1:6222"`, `@n2:6222"`, `@n3:6222"`,
	} {
		if !strings.Contains(conf, want) {
			t.Errorf("the configuration has no %s:\n%s", want, conf)
		}
	}
	if !slices.Contains(l.Args, l.Files[0].Path) || !launch.Secret(l.Files[0].Path) {
		t.Errorf("the arguments %q do not name the configuration %s, or it does not count as secret", l.Args, l.Files[0].Path)
	}
}

func TestRenderNATSServerByVersion(t *testing.T) {
	for version, want := range map[string]struct{ refused, routeDeadline, noSync bool }{
		"v2.8.4": {refused: true}, "v2.9.25": {noSync: true}, "v2.10.22": {}, "v2.11.10": {},
		"v2.12.0": {}, "v2.12.1": {routeDeadline: true}, "v2.15.3": {routeDeadline: true},
		"": {refused: true}, "v3.0.0": {refused: true},
	} {
		n := testNode(t, cluster.NATSServer)
		n.Spec.Build.Version = version
		l, err := launch.Render(n)
		if want.refused != (err != nil) {
			t.Errorf("nats-server %q: got the error %v, want an error: %t", version, err, want.refused)
		}
		if err == nil && strings.Count(string(l.Files[0].Content), "write_deadline") > 1 != want.routeDeadline {
			t.Errorf("nats-server %s: want a write deadline for routes: %t; got\n%s", version, want.routeDeadline,
				l.Files[0].Content)
		}
		if err == nil && strings.Contains(string(l.Files[0].Content), "sync_interval") == want.noSync {
			t.Errorf("nats-server %s: want a sync interval: %t; got\n%s", version, !want.noSync, l.Files[0].Content)
		}
		if got := launch.SyncPolicy(n.Spec); err == nil && (got != "always") != want.noSync {
			t.Errorf("nats-server %s: the sync policy is %q, want always: %t", version, got, !want.noSync)
		}
	}
}

func TestRenderKeepsSecretsInFiles(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
		n := testNode(t, kind)
		l, err := launch.Render(n)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range l.Args {
			if strings.Contains(s, n.Password) {
				t.Errorf("%s: %q shows the password", kind, s)
			}
		}
		for _, f := range l.Files {
			holds := strings.Contains(string(f.Content), n.Password) || strings.Contains(string(f.Content), "PRIVATE KEY")
			if holds != launch.Secret(f.Path) {
				t.Errorf("%s: %s has secrets: %t, and counts as secret: %t", kind, f.Path, holds, launch.Secret(f.Path))
			}
		}
	}
}

func TestRenderRefuses(t *testing.T) {
	for name, spoil := range map[string]func(*launch.Node){
		"no id":        func(n *launch.Node) { n.ID = "" },
		"no data":      func(n *launch.Node) { n.DataDir = "" },
		"no password":  func(n *launch.Node) { n.Password = "" },
		"no routes":    func(n *launch.Node) { n.Addr.Routes = nil },
		"no TLS":       func(n *launch.Node) { n.TLS = nil },
		"unwanted TLS": func(n *launch.Node) { n.Spec.PlainText = true },
		"unknown kind": func(n *launch.Node) { n.Spec.Build.Kind = "redis" },
	} {
		n := testNode(t, cluster.NATSServer)
		spoil(&n)
		if l, err := launch.Render(n); err == nil {
			t.Errorf("%s: got %+v, want an error", name, l)
		}
	}
}

func TestRenderPlainText(t *testing.T) {
	for _, kind := range []cluster.Kind{cluster.Membershipd, cluster.NATSServer} {
		n := testNode(t, kind)
		n.TLS, n.Spec.PlainText = nil, true
		l, err := launch.Render(n)
		if err != nil {
			t.Fatal(err)
		}
		if all := fmt.Sprintf("%q %s", l.Args, l.Files[0].Content); strings.Contains(all, "tls") {
			t.Errorf("%s: want nothing about TLS, got %s", kind, all)
		}
	}
}

func TestCredentials(t *testing.T) {
	plain, err := launch.NewCredentials(cluster.Spec{Name: "t", PlainText: true})
	if err != nil {
		t.Fatal(err)
	}
	if c, err := plain.Issue("n1", []string{"n1"}); c != nil || err != nil || plain.Trust().ClientRoots != nil ||
		plain.Password == "" {
		t.Errorf("plain text: got certificates %+v, authorities %q, error %v; want none", c, plain.Trust().ClientRoots, err)
	}
	a, err := launch.NewCredentials(cluster.Spec{Name: "t"})
	if err != nil {
		t.Fatal(err)
	}
	was := a.Trust()
	if string(was.Client.Cert) == string(was.Route.Cert) || string(was.ClientRoots) != string(was.Client.Cert) {
		t.Error("clients and routes have the same authority, or clients trust another one than theirs")
	}
	if _, err := pki.ParseAuthority(was.Route.Cert, was.Route.Key); err != nil {
		t.Error(err)
	}
	now := was
	now.ClientRoots = was.Route.Cert
	a.SetTrust(now)
	if string(a.Trust().ClientRoots) != string(was.Route.Cert) {
		t.Errorf("after SetTrust clients trust %s, want %s", a.Trust().ClientRoots, was.Route.Cert)
	}
	for _, name := range launch.SecretNames() {
		if launch.Secret(name) != (strings.HasSuffix(name, ".key") || name == cluster.FileRoutePassword) {
			t.Errorf("Secret(%q) is %t, want %t", name, launch.Secret(name), !launch.Secret(name))
		}
	}
}

func TestEndpoints(t *testing.T) {
	got := launch.Endpoints(cluster.Spec{Build: cluster.Build{Kind: cluster.Membershipd}}, "192.0.2.1:1", "192.0.2.1:2",
		"192.0.2.1:3")
	want := cluster.Endpoints{
		Client: "nats://192.0.2.1:1", Live: "http://192.0.2.1:2/livez", Ready: "http://192.0.2.1:2/healthz",
		Traffic: "http://192.0.2.1:2/readyz",
		Status:  "http://192.0.2.1:2/statusz", Monitor: "http://192.0.2.1:3",
	}
	if got != want {
		t.Errorf("membershipd: %+v", got)
	}
	for version, ready := range map[string]string{"v2.15.2": "healthz", "v2.11.0": "healthz", "": "healthz",
		"v2.10.22": "healthz?js-server-only=true", "v2.9.25": "healthz?js-server-only=true"} {
		spec := cluster.Spec{Build: cluster.Build{Kind: cluster.NATSServer, Version: version}}
		got = launch.Endpoints(spec, "192.0.2.1:1", "", "192.0.2.1:3")
		want = cluster.Endpoints{Client: "nats://192.0.2.1:1", Live: "http://192.0.2.1:3/",
			Ready: "http://192.0.2.1:3/" + ready, Monitor: "http://192.0.2.1:3"}
		if got != want {
			t.Errorf("nats-server %s: %+v", version, got)
		}
		spec.FullHealth = true
		if got = launch.Endpoints(spec, "192.0.2.1:1", "", "192.0.2.1:3"); got.Ready != "http://192.0.2.1:3/healthz" {
			t.Errorf("nats-server %s, full health check: %s", version, got.Ready)
		}
	}
}

func content(t *testing.T, c launch.Command, path string) string {
	t.Helper()
	for _, f := range c.Files {
		if f.Path == path {
			return string(f.Content)
		}
	}
	t.Fatalf("there is no file %q", path)
	return ""
}

// TestSecondSite: the spare nodes know each other and where the first site listens, not its routes.
func TestSecondSite(t *testing.T) {
	spec := cluster.Spec{Topology: cluster.Single(2, 2), SiteKey: []byte("seed")}
	hosts := launch.Hosts(func(id cluster.NodeID) string { return string(id) })
	first, second := []string{"n1:6222", "n2:6222"}, []string{"n3:6222", "n4:6222"}
	for id, want := range map[cluster.NodeID]launch.Addresses{
		"n1": {Routes: first, Leafnodes: "0.0.0.0:7422"},
		"n2": {Routes: first, Leafnodes: "0.0.0.0:7422"},
		"n3": {Routes: second, FirstSite: []string{"n1:7422", "n2:7422"}},
		"n4": {Routes: second, FirstSite: []string{"n2:7422", "n1:7422"}},
	} {
		got := launch.Wire(spec.Layout(), id, hosts)
		if got.Leafnodes != want.Leafnodes || !slices.Equal(got.FirstSite, want.FirstSite) ||
			!slices.Equal(got.Routes, want.Routes) {
			t.Errorf("%s has %+v", id, got)
		}
	}
	n := testNode(t, cluster.Membershipd)
	n.Spec.SiteKey, n.Addr.FirstSite = spec.SiteKey, []string{"n1:7422"}
	l, err := launch.Render(n)
	if err != nil {
		t.Fatal(err)
	}
	if key := value(l.Args, "--leafnode-nkey-file"); !launch.Secret(key) || content(t, l, key) != "seed" {
		t.Errorf("the site's key is in %q", key)
	}
	if value(l.Args, "--cluster-name") == "unibus" || value(l.Args, "--leafnode-remotes") != "n1:7422" {
		t.Errorf("the arguments are %q", l.Args)
	}
}

func TestOnlyADaemonThatTakesItGetsFailoverAfter(t *testing.T) {
	for _, c := range []struct {
		takes bool
		after time.Duration
		want  string
	}{{true, time.Second, "1s"}, {true, 0, ""}, {false, time.Second, ""}} {
		n := testNode(t, cluster.Membershipd)
		n.Spec.Build.TakesFailoverAfter, n.Spec.Build.FailoverAfter = c.takes, c.after
		if l, err := launch.Render(n); err != nil || value(l.Args, "--failover-after") != c.want {
			t.Errorf("%+v: %q, %v", c, l.Args, err)
		}
	}
}
