package natsconf_test

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
	"github.com/unibus/unibus/sut/cluster/natsconf"
)

// file writes a configuration.
func file(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

const adminKey = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"

// completed returns what the server makes of a user's configuration on node n1 of a cluster.
func completed(t *testing.T, content string) (*server.Options, *cluster.ServerConfig) {
	t.Helper()
	return completedFile(t, file(t, content), "")
}

func completedFile(t *testing.T, path, credentials string) (*server.Options, *cluster.ServerConfig) {
	t.Helper()
	c, _, err := natsconf.Read(path, "", credentials)
	if err != nil {
		t.Fatal(err)
	}
	return nodeOptions(t, c, "/data"), c
}

// nodeOptions returns the options of a node that runs with the configuration c.
func nodeOptions(t *testing.T, c *cluster.ServerConfig, dataDir string) *server.Options {
	t.Helper()
	l, err := launch.Render(launch.Node{
		ID: "n1", DataDir: dataDir, ConfDir: "/conf", Password: "routes",
		Spec: cluster.Spec{Build: cluster.Build{Kind: cluster.NATSServer, Version: "v2.15.3"}, AdminKey: adminKey,
			PlainText: true, Config: c},
		Addr: launch.Addresses{Client: "127.0.0.1:5001", Cluster: "127.0.0.1:5002", Monitor: "127.0.0.1:5003",
			Routes: []string{"127.0.0.1:5002", "127.0.0.1:5005"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	o, err := server.ProcessConfigFile(file(t, string(l.Files[0].Content)))
	if err != nil {
		t.Fatalf("the server refuses the configuration: %v\n%s", err, l.Files[0].Content)
	}
	return o
}

// Only settings that tie the file to the user's hosts are replaced.
func TestKeepsSettings(t *testing.T) {
	o, _ := completed(t, `
		port: 4222, http: 8222, server_name: prod-1, max_payload: 2MB, log_file: /var/log/nats.log
		jetstream { store_dir: /var/lib/nats, max_file: 3GB, sync_interval: 5s }
		authorization { user: app, password: "$secret", timeout: 3 }
		cluster { name: prod, port: 6222, pool_size: 5, routes: [nats://prod-2:6222], authorization { user: a, password: b } }
		leafnodes { remotes: [ { url: "nats-leaf://prod-hub:7422" } ] }`)
	if o.Port != 5001 || o.HTTPPort != 5003 || o.Cluster.Port != 5002 || o.ServerName != "n1" || o.StoreDir != "/data" ||
		o.LogFile != "" || len(o.LeafNode.Remotes) != 0 {
		t.Errorf("the node keeps something of the user's hosts: %+v", o)
	}
	for _, r := range o.Routes {
		if !strings.HasPrefix(r.Host, "127.0.0.1:") {
			t.Errorf("a route leads to %s", r.Host)
		}
	}
	if o.MaxPayload != 2<<20 || o.JetStreamMaxStore != 3<<30 || o.SyncInterval.Seconds() != 5 ||
		o.Cluster.Name != "prod" || o.Cluster.PoolSize != 5 ||
		o.AuthTimeout != 3 {
		t.Errorf("settings of the user are lost: %+v", o)
	}
	if len(o.Users) != 1 || o.Users[0].Username != "app" || o.Users[0].Password != "$secret" || len(o.Nkeys) != 1 {
		t.Errorf("the users are %v and %v, want the user's own and the test clients'", o.Users, o.Nkeys)
	}
}

// TestVariables: a variable that only the servers' hosts have may be in settings that the test
// replaces.
func TestVariables(t *testing.T) {
	const hosts = `
		server_name: $TEST_HOST, jetstream { store_dir: $TEST_STORE }
		cluster {
			name: prod, listen: $TEST_ADDRESS, routes: [ $TEST_ROUTE ], authorization { user: r, password: $TEST_PASS }
		}`
	o, _ := completed(t, hosts)
	if o.ServerName != "n1" || o.StoreDir != "/data" || o.Cluster.Name != "prod" || o.Cluster.Password != "routes" {
		t.Errorf("the node keeps something of the user's hosts: %+v", o)
	}
	const login = hosts + "\nauthorization { user: app, password: $TEST_LOGIN }"
	_, _, err := natsconf.Read(file(t, login), "", "")
	if err == nil || !strings.Contains(err.Error(), "$TEST_LOGIN is not set") {
		t.Errorf("without the password: %v", err)
	}
	t.Setenv("TEST_LOGIN", "secret")
	if o, _ = completed(t, login); o.Users[0].Password != "secret" {
		t.Errorf("the users are %v", o.Users)
	}
	if _, left := os.LookupEnv("TEST_HOST"); left {
		t.Error("a variable is left in the environment")
	}
}

// TestVariablesOfTheFile: a node refuses the definition of a variable that its file does not use.
func TestVariablesOfTheFile(t *testing.T) {
	users := file(t, `
		secret = s3cret, PASSWORD = $secret
		authorization { READER = { subscribe: "a.>" }, users: [{user: a, password: $PASSWORD, permissions: $READER}] }`)
	path := filepath.Join(filepath.Dir(users), "main.conf")
	content := `include nats.conf
		MAX_PAYLOAD: 2MB, MAX_MEM = 8MB, max_pending: $MAX_PAYLOAD, jetstream { max_mem: $MAX_MEM }`
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	o, _ := completedFile(t, path, "")
	if o.MaxPayload != 2<<20 || o.MaxPending != 2<<20 || o.JetStreamMaxMemory != 8<<20 ||
		o.Users[0].Password != "s3cret" || o.Users[0].Permissions.Subscribe.Allow[0] != "a.>" {
		t.Errorf("settings of the user are lost: %+v", o)
	}
}

func TestLogin(t *testing.T) {
	for name, c := range map[string]struct {
		content string
		want    cluster.ServerConfig
		nkeys   int
	}{
		"no users": {"port: 4222", cluster.ServerConfig{Open: true}, 0},
		"token":    {"authorization { token: abc }", cluster.ServerConfig{Token: "abc"}, 0},
		"users":    {"authorization { users: [ { user: a, password: b } ] }", cluster.ServerConfig{}, 1},
		"accounts": {"accounts { A { jetstream: enabled }, B { users: [ {user: b, password: c} ] } }",
			cluster.ServerConfig{Account: "A"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			o, got := completed(t, c.content)
			if got.Open != c.want.Open || got.Token != c.want.Token || got.Account != c.want.Account || len(o.Nkeys) != c.nkeys {
				t.Errorf("%+v with %d nkeys", got, len(o.Nkeys))
			}
		})
	}
}

// TestAccountsInJWTs: the nodes know the operator and the accounts, and use nothing of the user's
// folder.
func TestAccountsInJWTs(t *testing.T) {
	dir := t.TempDir()
	account, credentials := writeJWTs(t, dir)
	c, _, err := natsconf.Read(filepath.Join(dir, "nats.conf"), "", credentials)
	if err != nil {
		t.Fatal(err)
	}
	dataDir := t.TempDir()
	o := nodeOptions(t, c, dataDir)
	if _, err := os.Stat(filepath.Join(dataDir, "jwt")); err != nil { // the resolver has created its folder
		t.Errorf("accounts are resolved by %T, and not in the node's folder: %v", o.AccountResolver, err)
	}
	c.Resolver = nil // as natstest and 'chaos upgrade' do
	o = nodeOptions(t, c, dataDir)
	if c.Account != account || c.Credentials != credentials || len(o.TrustedOperators) != 1 {
		t.Errorf("account %s of %s, %d operators", c.Account, c.Credentials, len(o.TrustedOperators))
	}
	if _, ok := o.AccountResolver.(*server.MemAccResolver); !ok {
		t.Errorf("accounts are resolved by %T", o.AccountResolver)
	}
	if accounts := c.Settings["resolver_preload"].(map[string]any); len(accounts) != 2 || accounts[account] == nil {
		t.Errorf("%d accounts are preloaded", len(accounts))
	}
	if _, _, err := natsconf.Read(filepath.Join(dir, "nats.conf"), "", ""); !errors.Is(err, natsconf.ErrCredentials) {
		t.Errorf("without credentials: %v", err)
	}
}

// writeJWTs writes what nsc does: an operator, an account with JetStream, a user's credentials, and
// a configuration with a folder of accounts.
func writeJWTs(t *testing.T, dir string) (account, credentials string) {
	t.Helper()
	key := func(create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		pair, err := create()
		if err != nil {
			t.Fatal(err)
		}
		public, err := pair.PublicKey()
		if err != nil {
			t.Fatal(err)
		}
		return pair, public
	}
	put := func(name, content string, err error) string {
		path := filepath.Join(dir, name)
		if err := errors.Join(
			err,
			os.MkdirAll(filepath.Dir(path), 0o700),
			os.WriteFile(path, []byte(content), 0o600),
		); err != nil {
			t.Fatal(err)
		}
		return path
	}
	operatorKey, operator := key(nkeys.CreateOperator)
	_, system := key(nkeys.CreateAccount)
	accountKey, account := key(nkeys.CreateAccount)
	userKey, user := key(nkeys.CreateUser)

	oc := jwt.NewOperatorClaims(operator)
	oc.SystemAccount = system
	text, err := oc.Encode(operatorKey)
	put("operator.jwt", text, err)
	text, err = jwt.NewAccountClaims(system).Encode(operatorKey)
	put("accounts/"+system+".jwt", text, err)
	ac := jwt.NewAccountClaims(account)
	ac.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: -1, DiskStorage: -1, Streams: -1, Consumer: -1}
	text, err = ac.Encode(operatorKey)
	put("accounts/"+account+".jwt", text, err)
	text, err = jwt.NewUserClaims(user).Encode(accountKey)
	if err != nil {
		t.Fatal(err)
	}
	seed, err := userKey.Seed()
	if err != nil {
		t.Fatal(err)
	}
	decorated, err := jwt.FormatUserConfig(text, seed)
	credentials = put("app.creds", string(decorated), err)
	put("nats.conf", "operator: operator.jwt\nresolver { type: full, dir: accounts }\n", nil)
	return account, credentials
}

func TestRefuses(t *testing.T) {
	for content, want := range map[string]string{
		"port: 4222\njetstream {":          "nats.conf: ",
		"operator: /etc/nats/operator.jwt": "read the operator: open /etc/nats/operator.jwt",
	} {
		if _, _, err := natsconf.Read(file(t, content), "", ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		}
	}
	if _, _, err := natsconf.Read(file(t, "accounts { A { jetstream: enabled } }"), "B", ""); err == nil {
		t.Error("an account that does not exist is accepted")
	}
}

func TestNodesGetASettingOnce(t *testing.T) {
	got, _ := natsconf.Confine(cluster.Settings{"max_conn": 1, "max_connections": 2})
	if len(got) != 1 || got["max_connections"] != 2 {
		t.Errorf("a node gets %v", got)
	}
}

func TestReadGivesASettingItsCanonicalName(t *testing.T) {
	c, _, err := natsconf.Read(file(t, "JetStream { max_file_store: 9 }"), "", "")
	if err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(c.Settings)
	if want := `"jetstream":{"max_file":9}`; err != nil || !strings.Contains(string(got), want) ||
		strings.Contains(string(got), "JetStream") {
		t.Errorf("got %s, %v, want only %s", got, err, want)
	}
}
