package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/surface"
)

// TestReleasesKeepWorking requires every command, flag and variable that a release had.
func TestReleasesKeepWorking(t *testing.T) {
	root := newRoot(noEnv)
	showTypes(root)
	have := surface.Commands(root)
	for _, name := range knownVariables() {
		have = append(have, "variable serve "+name)
	}
	// A variable is read if the command answers to it as it does to the flag.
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
		if read && (environment{name: value}).check() == nil {
			have = append(have, "variable status "+name)
		}
	}
	for _, release := range []string{"5da7d72", "a09a63c", "6e58a22c", "f3fc52bb", "cb3bef2b", "531ec4e2", "77cd8d2a"} {
		missing, err := surface.Missing("testdata/"+release+"/commands.txt", have)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range missing {
			t.Errorf("release %s had this, which is gone or has changed: %s", release, line)
		}
	}
}

// showTypes makes the help of each flag name its type, instead of a word such as "file".
func showTypes(c *cobra.Command) {
	c.LocalFlags().VisitAll(func(f *pflag.Flag) { f.Usage = "" })
	for _, sub := range c.Commands() {
		showTypes(sub)
	}
}

func stderrOf(t *testing.T, args string, environ ...string) string {
	t.Helper()
	var out, errs bytes.Buffer
	run(t.Context(), strings.Fields(args), environ, &out, &errs)
	return errs.String()
}

func TestOnDamageAndOnCorruption(t *testing.T) {
	const old, current = "UNIBUS_ON_DAMAGE", "UNIBUS_ON_CORRUPTION"
	for _, tc := range []struct {
		args string
		env  map[string]string
		want string // OnDamage/OnCorruption; "" for an error
	}{
		{"--on-damage=stay-out", nil, "stay-out/repair"},
		{"", map[string]string{old: "ignore"}, "ignore/repair"},
		{"--on-damage=rebuild", map[string]string{current: "halt"}, "rebuild/repair"},
		{"--on-corruption=repair", map[string]string{old: "ignore"}, "/repair"},
		{"--on-corruption=repair --on-damage=ignore", nil, ""},
		{"", map[string]string{old: "ignore", current: "repair"}, ""},
	} {
		cfg, err := serveWith(tc.env, strings.Fields(tc.args)...)
		if (err != nil) != (tc.want == "") || err == nil && cfg.OnDamage+"/"+cfg.OnCorruption != tc.want {
			t.Errorf("%+v: got %s/%s, %v", tc, cfg.OnDamage, cfg.OnCorruption, err)
		}
	}
}

func TestServeWarnsOfClientVariables(t *testing.T) {
	if got := stderrOf(t, "serve", "UNIBUS_CERT=x"); !strings.Contains(got, "which reads UNIBUS_TLS_CERT") {
		t.Errorf("got %s", got)
	}
}
