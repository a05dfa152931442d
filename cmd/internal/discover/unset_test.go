package discover_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/unibus/unibus/cmd/internal/discover"
	"github.com/unibus/unibus/scenarios/experiment"
)

func addFiles(t *testing.T, archive string) {
	t.Helper()
	if err := os.CopyFS(".", must(txtar.FS(txtar.Parse([]byte(archive))))); err != nil {
		t.Fatal(err)
	}
}

func initHere(t *testing.T) string {
	t.Helper()
	d := must(discover.New("chaos.yaml", fakeDocker{}))
	if err := d.AddPath(t.Context(), "."); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint(must(d.Write()).Notes)
}

// TestAdviceLeadsToARun adds what the report asks for. The server must then have its password.
func TestAdviceLeadsToARun(t *testing.T) {
	const (
		login   = "authorization {user: ann, password: " + secret + "}\n"
		dotEnv  = "-- .env --\nINHERITED\nPORT=80\nWORD=" + secret
		sample  = "-- .env.example --\nPORT=80\nWORD=change-me\n"
		config  = "-- bus.conf --\nauthorization {user: ann, password: $WORD}\n"
		include = "-- bus.conf --\ninclude users.conf\n"
		mounted = "command: -c /c/bus.conf, volumes: ['./bus.conf:/c/bus.conf'"
	)
	for _, c := range []struct{ server, files, advice, added string }{
		{"command: '--pass ${WORD} --user ann $MORE'", "", "it needs values for WORD", dotEnv},
		{"command: [--user=ann, '--pass=${WORD:?}', -m, $PORT]", sample, "cp .env.example .env", dotEnv},
		{"command: --user ann --pass $WORD, ports: ['$PORT:$PORT']", "", "values for PORT, WORD", dotEnv},
		{"command: '--user ann --pass ${WORD:-x}', env_file: .env", sample, "cp .env.example", dotEnv},
		{"command: sh -c 'nats-server --user ann --pass $$WORD', env_file: .env", "", ".env is missing", dotEnv},
		{mounted + "], env_file: .env", config + sample, ".env is missing", dotEnv},
		{mounted + "], environment: [WORD]", config, ".env is missing", dotEnv},
		{mounted + "], environment: [WORD=$WORD]", config + sample, ".env is missing", dotEnv},
		{mounted + "]", "", "bus.conf is missing", "-- bus.conf --\n" + login},
		{mounted + ", '.:/c']", include, "do users.conf is missing", "-- users.conf --\n" + login},
		{mounted + ", './made/u:/c/users.conf']", include, "made/u is missing", "-- made/u --\n" + login},
		{"command: -c /made.conf", "", "configuration to chaos.bus.conf", "-- chaos.bus.conf --\n" + login},
	} {
		t.Run(c.server, func(t *testing.T) {
			t.Chdir(t.TempDir())
			addFiles(t, "-- compose.yaml --\nservices:\n  shop: {image: shop, environment: [BUS=nats://bus]}\n"+
				"  bus: {image: nats, "+c.server+"}\n"+c.files)
			if report := initHere(t); strings.Count(report, c.advice) != 1 {
				t.Errorf("want %q once: %s", c.advice, report)
			}
			if dryRun(t) == nil {
				t.Error("the experiment runs without the password")
			}
			addFiles(t, c.added)
			hasPassword := func() {
				t.Helper()
				if err := dryRun(t); err != nil {
					t.Fatal(err)
				}
				if got := fmt.Sprint(must(experiment.Read("chaos.yaml")).Settings.Settings); !strings.Contains(got, secret) {
					t.Errorf("the server has %s", got)
				}
			}
			hasPassword()
			if report := initHere(t); strings.Contains(report, "then run") || strings.Contains(report, "copies") {
				t.Errorf("the second report is %s", report)
			}
			hasPassword()
		})
	}
}

func TestEditedDraftIsNotReplaced(t *testing.T) {
	for _, file := range []string{"chaos.yaml", "chaos.d/compose.yaml"} {
		t.Chdir(t.TempDir())
		addFiles(t, "-- compose.yaml --\nservices: {bus: {image: nats}, a: {image: a, depends_on: [bus], env_file: .env}}")
		initHere(t)
		initHere(t)
		if err := os.WriteFile(file, append(must(os.ReadFile(file)), "# mine\n"...), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := discover.New("chaos.yaml", fakeDocker{}); err == nil {
			t.Errorf("the edit of %s is lost", file)
		}
	}
}
