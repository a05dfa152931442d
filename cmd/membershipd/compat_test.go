package main

import (
	"bytes"
	"strings"
	"testing"
)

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
