package launch_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/base/loopback"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// deployment is a topology of servers in this process.
type deployment struct {
	t       *testing.T
	spec    cluster.Spec
	keys    map[string]nkeys.KeyPair // by account; "" is the usual one
	ports   map[string]string
	nodes   map[cluster.NodeID]*launch.Node
	servers map[cluster.NodeID]*server.Server
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (d *deployment) Listen(id cluster.NodeID, l cluster.Link) string {
	key := string(id) + " " + string(l)
	if d.ports[key] == "" {
		p := must(loopback.Reserve())
		d.t.Cleanup(func() { _ = p.Release() })
		d.ports[key] = p.Addr
	}
	return d.ports[key]
}

func (d *deployment) Dial(_, to cluster.NodeID, l cluster.Link) string   { return d.Listen(to, l) }
func (d *deployment) Advertise(id cluster.NodeID, l cluster.Link) string { return d.Listen(id, l) }

func write(t *testing.T, content string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func config(t *testing.T, content, credentials string) *cluster.ServerConfig {
	t.Helper()
	c, _, err := natsconf.Read(write(t, content), "", credentials)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// plan configures the nodes of a topology. c is nil for the harness's own configuration, which has TLS.
func plan(t *testing.T, c *cluster.ServerConfig, clusters ...cluster.Site) *deployment {
	t.Helper()
	d := &deployment{t: t, keys: map[string]nkeys.KeyPair{}, ports: map[string]string{},
		nodes: map[cluster.NodeID]*launch.Node{}, servers: map[cluster.NodeID]*server.Server{}}
	key := func(account string) string {
		d.keys[account] = must(nkeys.CreateUser())
		return must(d.keys[account].PublicKey())
	}
	d.spec = cluster.Spec{Build: cluster.Build{Kind: cluster.NATSServer, Version: "v2.15.3"}, Config: c,
		Topology: cluster.Topology{Clusters: clusters}, PlainText: c != nil,
		AdminKey: key(""), SystemKey: key("system"), AccountKeys: map[string]string{"B": key("B")}}
	secrets := must(launch.NewCredentials(d.spec))
	for _, id := range d.spec.Topology.Members() {
		addr := launch.Wire(d.spec.Topology, id, d)
		addr.Monitor = d.Listen(id, "monitor")
		d.nodes[id] = &launch.Node{ID: id, Spec: d.spec, Addr: addr, DataDir: t.TempDir(), ConfDir: t.TempDir(),
			Password: secrets.Password, TLS: must(secrets.Issue(id, []string{loopback.Host}))}
	}
	return d
}

func (d *deployment) options(id cluster.NodeID) *server.Options {
	d.t.Helper()
	command := must(launch.Render(*d.nodes[id]))
	for _, f := range command.Files {
		if err := os.WriteFile(f.Path, f.Content, 0o600); err != nil {
			d.t.Fatal(err)
		}
	}
	o, err := server.ProcessConfigFile(command.Args[1])
	if err != nil {
		d.t.Fatalf("%s refuses its configuration: %v\n%s", id, err, command.Files[0].Content)
	}
	return o
}

func (d *deployment) start() *deployment {
	d.t.Helper()
	for _, id := range d.spec.Topology.Members() {
		o := d.options(id)
		o.NoSigs = true
		s := must(server.NewServer(o))
		s.Start()
		d.t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
		d.servers[id] = s
		d.until(string(id)+" listens", func() bool { return s.ReadyForConnections(time.Second) })
	}
	return d
}

func (d *deployment) until(what string, holds func() bool) {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	defer cancel()
	if !await.Until(ctx, 20*time.Millisecond, holds) {
		d.t.Fatalf("never true: %s", what)
	}
}

func (d *deployment) connect(id cluster.NodeID, account string) *nats.Conn {
	d.t.Helper()
	options := []nats.Option{nats.InProcessServer(d.servers[id]), nats.NoReconnect()}
	if c := d.spec.ConfigOf(id); c != nil && c.Credentials != "" {
		options = append(options, nats.UserCredentials(c.Credentials))
	} else if c == nil || !c.Open || account != "" {
		options = append(options, nats.Nkey(must(d.keys[account].PublicKey()), d.keys[account].Sign))
	}
	nc, err := nats.Connect("", options...)
	if err != nil {
		d.t.Fatalf("connect to %s in the account %q: %v", id, account, err)
	}
	d.t.Cleanup(nc.Close)
	return nc
}

// answers waits until a request gets an answer that contains want.
func (d *deployment) answers(nc *nats.Conn, subject, want string) {
	d.t.Helper()
	d.until(fmt.Sprintf("%s answers %s", subject, want), func() bool {
		m, err := nc.Request(subject, nil, time.Second)
		return err == nil && strings.Contains(string(m.Data), want)
	})
}

func echo(nc *nats.Conn, subject string) {
	must(nc.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond([]byte("here")) }))
}

func one(name string, id cluster.NodeID, hub, domain string) cluster.Site {
	return cluster.Site{Name: name, Nodes: []cluster.NodeSpec{{ID: id}}, LeafOf: hub, Domain: domain}
}

func TestLeavesReachTheirHubWithEveryKindOfLogin(t *testing.T) {
	for name, content := range map[string]string{
		"own":           "",
		"open":          "authorization { timeout: 3 }",
		"a user":        "authorization { user: a, password: b }",
		"accounts":      "accounts { A { jetstream: enabled }, S {} }, system_account: S",
		"a leaf's user": "accounts { A { jetstream: on } }, leafnodes { authorization { user: l, pass: p, account: A } }",
	} {
		for _, domain := range []string{"", "hub"} {
			t.Run(name+" "+domain, func(t *testing.T) {
				t.Parallel()
				var c *cluster.ServerConfig
				if content != "" {
					c = config(t, content, "")
				}
				d := plan(t, c, one("hub", "n1", "", domain), one("shop", "leaf1", "hub", ""),
					one("till", "leaf2", "shop", ""), one("edge", "leaf3", "hub", "edge")).start()
				echo(d.connect("leaf3", ""), "ping")
				till := d.connect("leaf2", "")
				d.answers(till, "ping", "here")
				d.answers(till, "$JS.API.INFO", `"max_streams"`)
				d.answers(d.connect("n1", ""), "$JS.edge.API.INFO", `"domain":"edge"`)
				d.answers(d.connect("n1", "system"), "$SYS.REQ.SERVER.PING", `"name":"n1"`)
				if d.servers["leaf1"].JetStreamEnabled() {
					t.Error("a leaf without a domain has JetStream")
				}
			})
		}
	}
}

func TestGatewaysJoinClusters(t *testing.T) {
	t.Parallel()
	d := plan(t, nil, cluster.Site{Name: "east", Nodes: cluster.Numbered(1, 2)}, one("west", "n3", "", "")).start()
	echo(d.connect("n3", ""), "ping")
	d.answers(d.connect("n2", ""), "ping", "here")
	d.answers(d.connect("n3", ""), "$JS.API.INFO", `"max_streams"`)
}

func TestAHubWithGatewaysNeedsNoSystemAccountOfTheUser(t *testing.T) {
	d := plan(t, config(t, "authorization { timeout: 3 }", ""),
		one("east", "n1", "", ""), one("west", "n2", "", ""), one("edge", "leaf1", "east", ""))
	for _, key := range []string{d.spec.SystemKey, ""} {
		d.nodes["n1"].Spec.SystemKey = key
		if _, err := server.NewServer(d.options("n1")); err != nil {
			t.Errorf("with the system user %q: %v", key, err)
		}
	}
}

func TestEachAccountHasALeafLink(t *testing.T) {
	t.Parallel()
	c := config(t, "accounts { A { jetstream: enabled }, B {} }", "")
	d := plan(t, c, one("hub", "n1", "", ""), one("shop", "leaf1", "hub", "")).start()
	echo(d.connect("n1", "B"), "ping")
	d.answers(d.connect("leaf1", "B"), "ping", "here")
}

// operatorMode has a full resolver, a system account, and an account with JetStream.
func operatorMode(t *testing.T) *cluster.ServerConfig {
	t.Helper()
	operator, account, user := must(nkeys.CreateOperator()), must(nkeys.CreateAccount()), must(nkeys.CreateUser())
	system := jwt.NewAccountClaims(must(must(nkeys.CreateAccount()).PublicKey()))
	app := jwt.NewAccountClaims(must(account.PublicKey()))
	app.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	root := jwt.NewOperatorClaims(must(operator.PublicKey()))
	root.SystemAccount = system.Subject
	login := must(jwt.NewUserClaims(must(user.PublicKey())).Encode(account))
	content := fmt.Sprintf("operator: %q, resolver {type: full, dir: none}, resolver_preload {%s: %q, %s: %q}",
		must(root.Encode(operator)), system.Subject, must(system.Encode(operator)), app.Subject, must(app.Encode(operator)))
	return config(t, content, write(t, string(must(jwt.FormatUserConfig(login, must(user.Seed()))))))
}

func TestLeavesInOperatorMode(t *testing.T) {
	t.Parallel()
	d := plan(t, operatorMode(t), one("hub", "n1", "", ""), one("shop", "leaf1", "hub", ""),
		one("edge", "leaf2", "hub", "edge")).start()
	echo(d.connect("leaf2", ""), "ping")
	shop := d.connect("leaf1", "")
	d.answers(shop, "ping", "here")
	d.answers(shop, "$JS.API.INFO", `"max_streams"`)
	d.answers(d.connect("n1", ""), "$JS.edge.API.INFO", `"domain":"edge"`)
	if _, full := d.servers["n1"].AccountResolver().(*server.DirAccResolver); !full {
		t.Error("the resolver takes no updates")
	}
}

func TestUnsetVariableReachesNoNode(t *testing.T) {
	c := config(t, "leafnodes { authorization { user: l, password: $TEST_LEAF }, tls { key_file: $TEST_KEY } }", "")
	plan(t, c, one("", "n1", "", "")).options("n1") // without leaves, nothing needs it
	_, err := launch.Render(*plan(t, c, one("hub", "n1", "", ""), one("shop", "leaf1", "hub", "")).nodes["n1"])
	if err == nil || !strings.Contains(err.Error(), "$TEST_LEAF is not set") {
		t.Errorf("with a leaf: %v", err)
	}
}

func TestConfigurationThatAProgramHasBuilt(t *testing.T) {
	d := plan(t, &cluster.ServerConfig{Token: "t", Settings: cluster.Settings{
		"authorization": cluster.Settings{"token": "t"}}}, one("", "n1", "", ""))
	if o := d.options("n1"); o.Authorization != "t" {
		t.Errorf("the token is %q", o.Authorization)
	}
	d = plan(t, &cluster.ServerConfig{Account: "A", Settings: cluster.Settings{"system_account": "S",
		"accounts": cluster.Settings{"A": cluster.Settings{}, "S": cluster.Settings{}}}}, one("", "n1", "", "")).start()
	d.answers(d.connect("n1", "system"), "$SYS.REQ.SERVER.PING", `"name":"n1"`)
}

// elsewhere has an address of the user's in every place that takes one.
const elsewhere = `
	Listen: 192.0.2.1:4222
	accounts { A { jetstream: enabled, users: [{user: till, password: secret}] } }
	Cluster { Routes: [nats://192.0.2.1:6222], Advertise: 192.0.2.1:6222 }
	GATEWAY { name: x, listen: 192.0.2.1:7222, advertise: 192.0.2.1:7222
		gateways: [{name: y, url: nats://192.0.2.2:7222}] }
	LeafNodes { Advertise: 192.0.2.1:7422, Remotes: [
		{URL: "nats-leaf://till:secret@192.0.2.3:7422", Account: A, deny_exports: private, proxy { url: http://192.0.2.4 }}
	] }
	WebSocket { listen: 192.0.2.1:443, no_tls: true }`

func TestNoNodeKnowsAnAddressOutside(t *testing.T) {
	d := plan(t, config(t, elsewhere, ""), cluster.Site{Name: "east", Nodes: cluster.Numbered(1, 2)},
		one("west", "n3", "", ""), one("shop", "leaf1", "east", ""))
	for id, n := range d.nodes {
		n.Spec.Settings = cluster.Settings{"Gateway": cluster.Settings{"advertise": "192.0.2.5:7222"},
			"leaf": cluster.Settings{"listen": "192.0.2.5:7422"}, "of_a_later_release": "192.0.2.6"}
		n.Spec.Config.Gateway["gateways"] = "192.0.2.7" // as in a plan that was written by hand
		if content := string(must(launch.Render(*n)).Files[0].Content); strings.Contains(content, "192.0.2.") {
			t.Errorf("%s has\n%s", id, content)
		}
	}
	if remotes := d.options("n1").LeafNode.Remotes; len(remotes) > 0 {
		t.Errorf("a hub dials %v", remotes[0].URLs)
	}
	r := d.options("leaf1").LeafNode.Remotes
	if len(r) != 1 || len(r[0].URLs) != 2 || r[0].URLs[0].User.String() != "till:secret" || len(r[0].DenyExports) != 1 {
		t.Errorf("the leaf has lost settings of its remote: %+v", r)
	}
}

func TestReconfigure(t *testing.T) {
	d := plan(t, config(t, "max_payload: 2MB, max_connections: 9, jetstream { max_file: 3GB }", ""), one("", "n1", "", ""))
	for _, changes := range []cluster.Settings{
		{"MAX_PAYLOAD": 1024}, {"max_connections": nil, "jetstream": cluster.Settings{"max_mem": 4096}},
	} {
		must(d.nodes["n1"].Reconfigure(changes))
	}
	if o := d.options("n1"); o.MaxPayload != 1024 || o.MaxConn != 0 || o.JetStreamMaxStore != 3<<30 ||
		o.JetStreamMaxMemory != 4096 {
		t.Errorf("after the changes: %+v", o)
	}
	for _, changes := range []cluster.Settings{
		{"port": 1}, {"Resolver": "URL(http://192.0.2.1)"}, {"cluster": cluster.Settings{"routes": nil}},
	} {
		if _, err := d.nodes["n1"].Reconfigure(changes); err == nil {
			t.Errorf("%v was accepted", changes)
		}
	}
}
