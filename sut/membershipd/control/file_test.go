package control_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

func newKey(t *testing.T) string {
	t.Helper()
	kp, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	key, err := kp.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func parse(t *testing.T, text string) control.File {
	t.Helper()
	f, err := control.ParseFile([]byte(text))
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	return f
}

func TestFile(t *testing.T) {
	key := newKey(t)
	text := `roles:
  trader:
    publish: [orders.*]
    subscribe: [prices.>]
    buckets:
      prices: read
    limits:
      pending: 16777216
users:
  alice:
    nkey: ` + key + `
    role: trader
  bob:
    nkey: ` + newKey(t) + `
    role: member
    disabled: true
rooms:
  desk:
    owner: alice
    subjects: [desk.>]
    members:
      bob: observer
`
	have := parse(t, text)
	again, err := have.YAML()
	if err != nil || string(again) != text {
		t.Errorf("%v: the file\n%s\nis written as\n%s", err, text, again)
	}
	if have.HasAdmin() || !parse(t, strings.ReplaceAll(text, "role: trader", "role: admin")).HasAdmin() {
		t.Error("only one of the files has an administrator")
	}
	if steps := control.Diff(have, parse(t, string(again)), true); len(steps) > 0 {
		t.Errorf("a file differs from itself: %v", steps)
	}

	want := parse(t, strings.NewReplacer("prices.>", "prices.eu.>", "owner: alice", "owner: bob", "bob: observer",
		"alice: member", "disabled: true", "disabled: false", "  trader:\n    p", "  buyer:\n    p").Replace(text))
	var got []string
	for _, s := range control.Diff(have, want, true) {
		got = append(got, s.Text)
	}
	if wanted := []string{
		`+ role buyer: buckets {prices:read}, limits {pending:16777216}, publish [orders.*], subscribe [prices.eu.>]`,
		`~ user bob: disabled true -> none`,
		`~ room desk: owner alice -> bob`,
		`~ room desk: member alice none -> member`,
		`- role trader`,
	}; !slices.Equal(got, wanted) {
		t.Errorf("the difference is\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(wanted, "\n"))
	}

	for what, bad := range map[string]string{
		"a misspelt field":   "roles: {trader: {publsh: [a]}}",
		"a built-in role":    "roles: {admin: {publish: [a]}}",
		"a subject for all":  "rooms: {desk: {owner: alice, subjects: ['>']}}",
		"a seed":             "users: {alice: {nkey: SUAB, role: member}}",
		"an unknown level":   "rooms: {desk: {owner: alice, subjects: [a], members: {bob: boss}}}",
		"a name twice":       "users: {alice: {nkey: " + key + ", role: a}, alice: {nkey: " + key + ", role: b}}",
		"a name with spaces": "users: {al ice: {nkey: " + key + ", role: member}}",
	} {
		if _, err := control.ParseFile([]byte(bad)); err == nil {
			t.Errorf("%s is accepted", what)
		} else if what == "a seed" && !errors.Is(err, access.ErrInvalid) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestFileWithSeveralDocuments(t *testing.T) {
	users := "users:\n  ann: {nkey: " + newKey(t) + ", role: admin}\n"
	more := "  bob: {nkey: " + newKey(t) + ", role: member}\n"
	const rooms = "rooms:\n  desk: {owner: ann, subjects: [desk.>]}\n"
	whole := parse(t, users+more+rooms)
	for _, text := range []string{
		users + more + "---\n" + rooms,
		users + rooms + "...\n---\nusers:\n" + more,
		"---\n" + users + more + rooms + "---\n# the end\n",
		"---\n---\n" + users + more + "---\n---\n" + rooms,
	} {
		for _, s := range control.Diff(whole, parse(t, text), true) {
			t.Errorf("%s, for\n%s", s.Text, text)
		}
	}
	for text, want := range map[string]string{
		users + "---\n" + users:            "document 2: an earlier document defines the user ann",
		users + "---\nromos: {}\n":         "document 2",
		users + "---\n[":                   "document 2",
		`{"users": {}} {"rooms": {}}`:      "document",
		users + "---\nrooms: {desk: {}}\n": "room desk",
	} {
		if _, err := control.ParseFile([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q, for\n%s", err, want, text)
		}
	}
}

func TestFileReadsNamesAsTheyAreWritten(t *testing.T) {
	for _, name := range []string{"1001", "007", "1e3", "0x1f", "true", "2030-01-31"} {
		f := parse(t, strings.ReplaceAll("users: {NAME: {nkey: "+newKey(t)+", role: NAME}}\n"+
			"rooms: {NAME: {owner: NAME, subjects: [a]}}", "NAME", name))
		text, err := f.YAML()
		if f = parse(t, string(text)); err != nil || f.Users[name].Role != name || f.Rooms[name].Owner != name {
			t.Errorf("%s gives %+v, %v", name, f, err)
		}
	}
}

func TestFileWithMergedKeys(t *testing.T) {
	f := parse(t, "roles:\n a: &a {publish: [x], deny: [y]}\n b: &b {deny: [z], respond: yes}\n"+
		" c: {<<: [*a, *b], publish: [w]}")
	if c := f.Roles["c"]; !slices.Equal(c.Publish, []string{"w"}) || !slices.Equal(c.Deny, []string{"y"}) || !c.Respond {
		t.Errorf("the role is %+v", c)
	}
}

func TestMistakesInAFileHaveTheirLine(t *testing.T) {
	for text, want := range map[string]string{
		"users:\n a: {key: x}":                 `line 2: unknown field "key"; want one of nkey, role`,
		"users:\n - a":                         "line 2, column 2: want entries",
		"users:\n a: {expires: 31.01.2030}":    "line 2, column 15: want a time",
		"users: {}\nUsers: {}":                 `line 2: "Users" is given twice`,
		"roles:\n a: {publish: x}":             "line 2, column 15: want a list",
		"roles:\n a: {limits: {payload: 1.5}}": "line 2, column 24: want a whole number",
		"roles:\n a: &a {<<: *a}":              "line 2: more than 32 merges",
	} {
		if _, err := control.ParseFile([]byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want %q, for\n%s", err, want, text)
		}
	}
}

func TestFileWithBindings(t *testing.T) {
	ann := "users:\n  ann: {nkey: " + newKey(t) + ", role: admin"
	bound := parse(t, ann+`, sso: {issuer: "https://a.example.com", sub: "107691503500061507151"}}`)
	text, err := bound.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if again := parse(t, string(text)); again.Users["ann"] != bound.Users["ann"] {
		t.Errorf("the binding changes in\n%s", text)
	}
	if steps := control.Diff(bound, parse(t, ann+"}"), true); len(steps) != 0 {
		t.Errorf("a file without the binding: %s", steps[0].Text)
	}
	if steps := control.Diff(parse(t, ann+"}"), bound, false); len(steps) != 1 {
		t.Errorf("a file with a new binding: %d steps", len(steps))
	}
	if _, err := control.ParseFile([]byte(ann + ", sso: {sub: x}}")); err == nil {
		t.Error("a binding without an issuer is accepted")
	}
}

func TestFileWithASpaceInATime(t *testing.T) {
	for _, at := range []string{"2030-01-31 18:00:00Z", `"2030-01-31 19:00:00+01:00"`, "2030-01-31 18:00:00"} {
		f := parse(t, "users: {ann: {nkey: "+newKey(t)+", role: admin, expires: "+at+"}}")
		if got := f.Users["ann"].Expires; !got.Equal(time.Date(2030, 1, 31, 18, 0, 0, 0, time.UTC)) {
			t.Errorf("%s gives %v", at, got)
		}
	}
}
