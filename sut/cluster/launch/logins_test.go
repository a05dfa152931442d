package launch_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/launch"
)

// TestApplicationFindsTheStreams: it logs in as in production, and is in the test clients' account.
func TestApplicationFindsTheStreams(t *testing.T) {
	const users, system = "users: [{user: app, password: p}]", "accounts { $SYS { users: [{user: ops, password: o}] } }"
	app, issuer := nats.UserInfo("app", "p"), must(must(nkeys.CreateAccount()).PublicKey())
	for _, c := range []struct {
		content string
		login   nats.Option
	}{
		{"port: 4222", nil},
		{system, nil},
		{"accounts: [A]", nil},
		{"accounts { A { jetstream: on }, Z { jetstream: on, " + users + " } }, no_auth_user: app", nil},
		{"tls { verify_and_map: true }, authorization { users: [{user: 'CN=app'}] }", nil},
		{system + ", authorization { " + users + " }", app},
		{"Authorization { Username: app, Pass: p, permissions { publish: none } }", app},
		{"accounts { A { default_permissions { publish: none }, users: [{user: app, pass: p, permissions {}}] } }", app},
		{"authorization { " + users + ", auth_hook { issuer: " + issuer + ", users: [app] } }", app},
		{"authorization { token: t }", nats.Token("t")},
		{`authorization { token: "$2a$11$abc" }`, nil},
	} {
		for _, systemUser := range []bool{false, true} {
			t.Run(fmt.Sprintf("%.40s %t", c.content, systemUser), func(t *testing.T) {
				d := plan(t, config(t, c.content, ""), one("", "n1", "", ""))
				if !systemUser {
					d.nodes["n1"].Spec.SystemKey = ""
				}
				url := d.start().servers["n1"].ClientURL()
				own := nats.Nkey(d.spec.AdminKey, d.keys[""].Sign)
				if d.spec.Config.Open || d.spec.Config.Token != "" {
					own = nats.Token(d.spec.Config.Token)
				}
				if _, err := jetStream(t, url, own).AddStream(&nats.StreamConfig{Name: "S"}); err != nil {
					t.Fatal(err)
				}
				if _, err := jetStream(t, url, c.login).StreamInfo("S"); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

func jetStream(t *testing.T, url string, login nats.Option) nats.JetStreamContext {
	t.Helper()
	nc, err := nats.Connect(url, login)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return must(nc.JetStream())
}

func TestUniqueTag(t *testing.T) {
	const unique = "jetstream { unique_tag: AZ }, server_tags: "
	site := cluster.Site{Nodes: cluster.Numbered(1, 3)}
	shared := config(t, unique+"['az:a', ssd]", "")
	if tags := plan(t, shared, site).options("n2").Tags; !slices.Equal(tags, []string{"az:n2", "az:a", "ssd"}) {
		t.Errorf("with one file, n2 has %v", tags)
	}
	site.Nodes[2].Config = config(t, unique+"'az:b'", "")
	if tags := plan(t, shared, site).options("n2").Tags; !slices.Equal(tags, []string{"az:a", "ssd"}) {
		t.Errorf("with zones of the user's, n2 has %v", tags)
	}
}

func TestAskServers(t *testing.T) {
	server := filepath.Join(t.TempDir(), "nats-server")
	script := []byte(`#!/bin/sh
		[ "$1" = --version ] && exec echo nats-server: v2.9.0
		echo "nats-server: $2:1:0: invalid use of field \"ping_interval\": a warning"
		cp "$2" "$0.conf"
		grep -q strict "$2" && echo "$2:4:2: unknown field \"strict\""
		exit 1`)
	if err := os.WriteFile(server, script, 0o700); err != nil {
		t.Fatal(err)
	}
	for content, want := range map[string]string{
		"ping_interval: 5s": "<nil>", "jetstream { strict: true }": `refuses the configuration of n1: unknown field "strict"`,
	} {
		err := launch.AskServers(t.Context(), cluster.Spec{Config: config(t, content, "")}, server, t.Output())
		if !strings.HasSuffix(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", content, err, want)
		}
		if _, err := natsserver.ProcessConfigFile(server + ".conf"); err != nil {
			t.Errorf("a real server refuses the sample for %s: %v", content, err)
		}
	}
}
