package main

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestUnknownVariables(t *testing.T) {
	for _, c := range []struct {
		args, variable string
		nearest        string // "" where the variable is accepted
	}{
		{"serve", "UNIBUS_REPLICA=1", "UNIBUS_REPLICAS"},
		{"serve", "UNIBUS_ENFROCE=false", "UNIBUS_ENFORCE"},
		{"serve", "UNIBUS_HTTP_PORT=8080", "UNIBUS_HTTP_LISTEN"},
		{"serve", "UNIBUS_SYNC=", ""},
		{"serve", "HOME=/", ""},
		{"serve", "UNIBUS_NKEY_FILE=admin.nk", ""}, // for the other commands, in the same shell
		{"serve", "UNIBUS_CA=ca.crt", ""},
		{"serve", "UNIBUS_CERT=client.crt", ""},
		{"serve", "UNIBUS_KEY=client.key", ""},
		{"serve", "UNIBUS_ON_DAMAGE=rebuild", ""},
		// Kubernetes sets these for a service named "unibus", and one named "unibus-client".
		{"serve", "UNIBUS_PORT=tcp://192.0.2.1:4222", ""},
		{"serve", "UNIBUS_SERVICE_HOST=192.0.2.1", ""},
		{"serve", "UNIBUS_SERVICE_PORT_NATS=4222", ""},
		{"serve", "UNIBUS_CLIENT_PORT_4222_TCP_ADDR=192.0.2.1", ""},
		// Only the daemon refuses variables: others may have set them for programs of their own.
		{"version", "UNIBUS_CHAOS_CONFIG=/x", ""},
	} {
		var out, errs bytes.Buffer
		code := run(t.Context(), strings.Fields(c.args), []string{c.variable}, &out, &errs)
		name, _, _ := strings.Cut(c.variable, "=")
		want := "unknown variable " + name + ": did you mean " + c.nearest + "?"
		refused := strings.Contains(errs.String(), "unknown variable")
		if refused != (c.nearest != "") || refused && (code != exitUsage || !strings.Contains(errs.String(), want)) {
			t.Errorf("%s with %s: exit code %d, %s", c.args, c.variable, code, errs.String())
		}
	}
}

// TestDeployScriptSetsKnownVariables finds a misspelt setting before a host does.
func TestDeployScriptSetsKnownVariables(t *testing.T) {
	script, err := os.ReadFile("../../sut/deploy/cluster/deploy-cluster.sh")
	if err != nil {
		t.Fatal(err)
	}
	names := regexp.MustCompile(`\bUNIBUS_[A-Z_]+`).FindAllString(string(script), -1)
	if len(names) < 20 {
		t.Errorf("found %d variables in the script", len(names))
	}
	for _, name := range names {
		if !slices.Contains(knownVariables(), name) {
			t.Errorf("the script sets %s, which serve does not read", name)
		}
	}
}
