package main

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestWorkaroundsNeedsNoCluster(t *testing.T) {
	t.Parallel()
	var text, asJSON bytes.Buffer
	if run(t.Context(), []string{"workarounds"}, nil, &text, &text) != exitOK ||
		run(t.Context(), []string{"workarounds", "--json"}, nil, &asJSON, &asJSON) != exitOK {
		t.Fatalf("%s\n%s", &text, &asJSON)
	}
	var s health.Server
	if err := json.Unmarshal(asJSON.Bytes(), &s); err != nil || len(s.Workarounds) == 0 || len(s.Bugs) != s.MissingFixes {
		t.Fatalf("%v: %s", err, &asJSON)
	}
	shown := slices.Concat(s.Bugs, []string{s.Version})
	for _, w := range s.Workarounds {
		shown = append(shown, w.Name, w.Harm, w.Bug)
		if w.State != health.WorkaroundOn && w.State != health.WorkaroundNotNeeded {
			t.Errorf("%s is %s", w.Name, w.State)
		}
	}
	for _, want := range shown {
		if want == "" || !strings.Contains(text.String(), want) {
			t.Errorf("the text lacks %q", want)
		}
	}
}

func TestDisableWorkaround(t *testing.T) {
	t.Parallel()
	const unknown = `there is no workaround "nonsense"`
	node := []string{"UNIBUS_NAME=n1", "UNIBUS_DATA_DIR=" + t.TempDir(), "UNIBUS_CLUSTER_PASS_FILE=pass",
		"UNIBUS_ROUTES=127.0.0.1:1", "UNIBUS_CLUSTER_LISTEN=127.0.0.1:1", "UNIBUS_CLIENT_LISTEN=127.0.0.1:2"}
	for _, c := range []struct {
		args, variable, want string
		code                 int
	}{
		{"serve -t --allow-untested-server", "write-error,log-deleted", "valid", exitOK},
		{"serve -t --disable-workaround nonsense --disable-workaround write-error", "", unknown, exitUsage},
		{"serve -t", "write-error,nonsense", unknown, exitUsage},
		{"recover --allow-untested-server", "nonsense", unknown, exitUsage},
	} {
		var out strings.Builder
		code := run(t.Context(), strings.Fields(c.args), append(node, "UNIBUS_DISABLE_WORKAROUND="+c.variable), &out, &out)
		if code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s with %q: exit code %d:\n%s", c.args, c.variable, code, &out)
		}
	}
}

func TestStatusOfMixedServers(t *testing.T) {
	t.Parallel()
	old := health.Server{Version: "2.15.3", MissingFixes: 14, FixedIn: "2.15.4"}
	later := health.Server{Version: "2.15.9", Untested: true, Workarounds: []health.Workaround{
		{Name: "a", State: health.WorkaroundOn}, {Name: "b", State: health.WorkaroundOff},
		{Name: "c", State: health.WorkaroundNotNeeded}}}
	got := statusRows(health.Status{Node: "n1", Server: old},
		map[string]health.Status{"n2": {Server: later}, "n3": {Server: old}, "n4": {}})
	want := []string{
		"nats-server\t2.15.3 on n1, n3", "\t2.15.9 on n2",
		"\tn2: the daemon is NOT TESTED with nats-server 2.15.9", "\tn2: DISABLED workarounds: b",
		"\t" + `note: 2.15.3 lacks 14 fixes (see "membershipd workarounds"); ` +
			`install a release package, or run "make build"`,
	}
	if !slices.Equal(got[len(got)-len(want):], want) {
		t.Errorf("got\n%s", strings.Join(got, "\n"))
	}
}
