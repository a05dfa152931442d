package main

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestUnknownVariables(t *testing.T) {
	for _, c := range []struct {
		args, variable string
		nearest        string // "" where the variable is accepted
	}{
		{"serve", "UNIBUS_REPLICA=1", "UNIBUS_REPLICAS"},
		{"serve", "UNIBUS_ENFROCE=false", "UNIBUS_ENFORCE"},
		{"serve", "UNIBUS_HTTP_PORT=8080", "UNIBUS_HTTP_LISTEN"},
		{"serve", "UNIBUS_ALLOW_UNTESTED=true", "UNIBUS_ALLOW_UNTESTED_SERVER"},
		{"serve", "UNIBUS_CHAOS_QUEUE=4", ""},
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

func TestServeAcceptsTheVariablesOfRecover(t *testing.T) {
	newRecover(noEnv).Flags().VisitAll(func(f *pflag.Flag) {
		if err := (environment{variableOf(f.Name): "x"}).check(); err != nil {
			t.Error(err)
		}
	})
}

// A node must start from a shell that has the variables of any other program, script or test of this project.
func TestServeAcceptsTheProjectsVariables(t *testing.T) {
	root, word := os.DirFS("../.."), regexp.MustCompile(`UNIBUS_[A-Z][A-Z0-9_]*[A-Z0-9]\b`)
	noVariables := []string{"UNIBUS_AUDIT", "UNIBUS_GATE_PASSED"}
	visit := func(file string, entry fs.DirEntry, err error) error {
		if file == "cmd/membershipd" { // its tests have wrong names on purpose
			return fs.SkipDir
		}
		isCode := slices.Contains([]string{".go", ".sh", ".yml", ""}, path.Ext(file))
		if err != nil || !isCode || !entry.Type().IsRegular() {
			return err
		}
		text, err := fs.ReadFile(root, file)
		for _, name := range word.FindAllString(string(text), -1) {
			if (environment{name: "x"}).check() != nil && !slices.Contains(noVariables, name) {
				t.Errorf("%s has %s, which serve refuses: begin it with UNIBUS_CHAOS_ or UNIBUS_TEST_", file, name)
			}
		}
		return err
	}
	for _, top := range strings.Fields("Makefile action.yml .ci .github cmd docker faults reports scenarios sut") {
		if err := fs.WalkDir(root, top, visit); err != nil && !os.IsNotExist(err) { // a copy may lack the files for CI
			t.Error(err)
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

// A command reads a variable if it responds to the variable as it does to the flag.
func TestClientCommandsReadTheirVariables(t *testing.T) {
	key := keyFile(t, 0o600)
	for flag, args := range map[string]string{
		"server": "--nkey-file " + key, "nkey-file": "",
		"ca": "--nkey-file " + key, "cert": "--nkey-file " + key, "key": "--nkey-file " + key,
	} {
		value := "/nowhere/" + flag
		if flag == "server" {
			value = "nats://127.0.0.1:1"
		} else {
			args += " --server nats://127.0.0.1:1"
		}
		name := variableOf(flag)
		read := stderrOf(t, "status "+args, name+"="+value) == stderrOf(t, "status "+args+" --"+flag+" "+value)
		if err := (environment{name: value}).check(); !read || err != nil {
			t.Errorf("%s: read by status: %t, checked by serve: %v", name, read, err)
		}
	}
}

func stderrOf(t *testing.T, args string, environ ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	run(t.Context(), strings.Fields(args), environ, &out, &errs)
	return errs.String()
}

func TestServeWarnsOfClientVariables(t *testing.T) {
	if got := stderrOf(t, "serve", "UNIBUS_CERT=x"); !strings.Contains(got, "which reads UNIBUS_TLS_CERT") {
		t.Errorf("got %s", got)
	}
}
