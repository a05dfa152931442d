package natsusers_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/cmd/membershipd/internal/natsusers"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

func translate(t *testing.T, config, account string) (control.File, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	f, notes, err := natsusers.Import{Config: path, Account: account, Key: sso.Key,
		Streams: map[string][]string{"O": {"o.*"}, "KV_k": {"$KV.k.>"}}}.File()
	if err != nil {
		return control.File{}, err.Error()
	}
	if _, err := f.Index(); err != nil {
		t.Error(err)
	}
	return f, strings.Join(notes, "\n")
}

func TestPermissions(t *testing.T) {
	const none = `{deny: ">"}`
	for _, c := range []struct{ publish, subscribe, role, note string }{
		{`"a.*"`, `["b.>", "_INBOX.>"]`, `{publish:[a.*],subscribe:[b.>]}`, ""},
		{`">"`, `">"`, `{publish:[o.>],subscribe:[o.>],respond:true,streams:{O:manage},buckets:{k:manage},` +
			`services:[*],discover:true,list_streams:true}`, "had no restrictions"},
		{none, none, `{}`, ""},
		{none, `"a.*"`, `{}`, "ends with '*'"},
		{none, `"a workers"`, `{}`, "queue groups"},
		{none, `{allow: "a.>", deny: "a.b q"}`, `{subscribe:[a.>],deny:[a.b]}`, ""},
		{`{allow: "a.>", deny: "*.x"}`, `"a.>"`, `{publish:[a.>],subscribe:[a.>],deny:[a.x]}`, "both publishing and reading"},
		{`{allow: "a.>", deny: "a.ü"}`, none, `{}`, "cannot express the deny rules"},
		{`["unibus.>", "$SYS.>"]`, none, `{}`, "reserved"},
		{`"_INBOX.>"`, `"a"`, `{subscribe:[a]}`, "respond: true"},
		{`[]`, `"a", allow_responses: true`, `{subscribe:[a],respond:true}`, ""},
		{`"$JS.>"`, `"_INBOX.>"`, `{streams:{O:manage},buckets:{k:read},list_streams:true}`, "narrowed"},
		{`{allow: ["$JS.>", "$O.f.>"], deny: ["$JS.API.STREAM.LIST", "$JS.API.STREAM.PURGE.O"]}`, `"_INBOX.>"`,
			`{streams:{O:read},buckets:{k:read},object_stores:{f:write}}`, "narrowed"},
		{`"$O.f.>"`, `"_INBOX.>"`, `{}`, "left out"},
		{`"$SRV.>"`, `"$SRV.>"`, `{discover:true}`, "reserved"},
		{`[]`, `"$SRV.>", allow_responses: true`, `{respond:true,services:[*]}`, ""},
		{`["$JS.API.>", "$JS.ACK.>"]`, `"_INBOX.>"`, `{streams:{O:manage},buckets:{k:read},list_streams:true}`,
			"gains $JS.FC.O.>"},
		{`{allow: "$JS.>", deny: "$JS.FC.>"}`, `"_INBOX.>"`, `{}`, "would also allow $JS.FC.O.>"},
		{`"$JS.>"`, none, `{}`, "may not subscribe"},
		{`{allow: "$JS.>", deny: "$JS.API.CONSUMER.DELETE.>"}`, `"_INBOX.>"`,
			`{streams:{O:consume},list_streams:true}`, "k: read"},
		{`["$JS.API.CONSUMER.MSG.NEXT.O.c", "$JS.ACK.>"]`, `"_INBOX.>"`, `{}`, "would also allow"},
	} {
		f, notes := translate(t, fmt.Sprintf(`authorization {default_permissions {publish: %s, subscribe: %s}
			users [{user: u, password: secret}]}`, c.publish, c.subscribe), "")
		text, _ := json.Marshal(f.Roles["u-role"])
		role := strings.NewReplacer(`"`, "", `\u003e`, ">").Replace(string(text))
		if len(f.Users) != 1 || role != c.role || !strings.Contains(notes, c.note) || strings.Contains(notes, "secret") {
			t.Errorf("%s, %s: %s\n%s", c.publish, c.subscribe, role, notes)
		}
	}
}

func TestConfigurations(t *testing.T) {
	const two = `accounts {A {users [{user: a}], exports [{stream: x}]}, B {users [{user: b}]}}`
	for _, c := range []struct {
		config, account string
		users           int
		says            string
	}{
		{two, "", 0, "--account"}, {two, "C", 0, "--account"}, {two, "A", 1, "account B: is left out"},
		{two + "\nsystem_account: B", "", 1, "exports"},
		{`authorization {users [{user: "A@b"}, {user: a_b}, {user: root}]}`, "", 3, "a_b-2"},
		{`authorization {users [{user: a, allowed_connection_types: [MQTT]}]}`, "", 1, "disabled"},
		{`authorization {user: a, password: p}, tls {cert_file: absent.crt, key_file: absent.key}`, "", 1, "new key"},
		{`authorization {users [{user: a, rights: {}}]}`, "", 0, "unknown field"},
		{`authorization {token: t}`, "", 0, "the token"}, {`operator: o.jwt`, "", 0, "JWTs"},
	} {
		if f, notes := translate(t, c.config, c.account); len(f.Users) != c.users || !strings.Contains(notes, c.says) {
			t.Errorf("%s: %d users\n%s", c.config, len(f.Users), notes)
		}
	}
}

// TestExport reads the exported users again, with the parser of nats-server.
func TestExport(t *testing.T) {
	key, _ := sso.Key("u")
	full := control.FileRole{Publish: []string{`a."\`, "desk.>"}, Subscribe: []string{"desk.>"}, Respond: true,
		Streams: map[string]string{"O": "consume"}, Buckets: map[string]string{"k": "write"}}
	for name, c := range map[string]struct {
		user control.FileUser
		deny []string
		want *control.FileRole
	}{
		"all": {want: &full}, "disabled": {user: control.FileUser{Disabled: true}},
		"expires": {user: control.FileUser{Expires: time.Now().Add(time.Hour)}},
		"deny": {deny: []string{"desk.x"},
			want: &control.FileRole{Publish: full.Publish, Subscribe: full.Subscribe, Respond: true, Deny: []string{"desk.x"}}},
	} {
		role := full
		role.Subscribe, role.Deny, c.user.Key, c.user.Role = nil, c.deny, key, "r"
		text, _, err := natsusers.Export(control.File{Roles: map[string]control.FileRole{"r": role},
			Users: map[string]control.FileUser{"u": c.user},
			Rooms: map[string]control.FileRoom{"desk": {Owner: "u", Subjects: full.Subscribe}}}, false)
		if (err != nil) != (c.want == nil) {
			t.Fatalf("%s: %v", name, err)
		}
		back, notes := translate(t, fmt.Sprintf("authorization {\n%s}", text), "")
		if got := back.Roles["nkey-"+strings.ToLower(key[:10])+"-role"]; err == nil && !reflect.DeepEqual(got, *c.want) {
			t.Errorf("%s: %+v\n%s", name, got, notes)
		}
	}
}

func TestUnboundedConfigurationIsRefused(t *testing.T) {
	doubling := "a0: 1\n"
	for i := range 22 {
		doubling += fmt.Sprintf("a%d: {x: $a%d, y: $a%[2]d }\n", i+1, i)
	}
	for config, want := range map[string]string{
		"include nats.conf": "form a cycle", strings.Repeat(" ", 16<<20+1): "limit of 16 MiB", doubling: "too large",
	} {
		if _, said := translate(t, config, ""); !strings.Contains(said, want) || !strings.Contains(said, "nats.conf") {
			t.Errorf("%.20q: got %.200s, want %s", config, said, want)
		}
	}
}
