package program_test

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/pins"
)

// TestVersionFollowsTheSources: a proof is about a binary, so a commit that changes no source of
// the daemon must not change the version that is linked into it.
func TestVersionFollowsTheSources(t *testing.T) {
	clone := t.TempDir()
	if err := os.CopyFS(clone, unibus.Source); err != nil {
		t.Fatal(err)
	}
	version := func() string {
		t.Helper()
		v, err := program.SourceVersion(os.DirFS(clone))
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
	change := func(name string) {
		t.Helper()
		f, err := os.OpenFile(filepath.Join(clone, name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err == nil {
			_, err = f.WriteString("\n// changed\n")
		}
		if err != nil || f.Close() != nil {
			t.Fatal(err)
		}
	}
	before := version()
	for _, name := range []string{"README.md", "sut/deploy/cluster/nodes.env", "cmd/membershipd/main_test.go",
		"cmd/chaos/main.go", "reports/render/html.go"} {
		change(name)
		if got := version(); got != before {
			t.Errorf("a change of %s changes the version from %s to %s", name, before, got)
		}
	}
	change("cmd/membershipd/main.go")
	if got := version(); got == before || strings.HasSuffix(got, "-dirty") {
		t.Errorf("a changed daemon has the version %s, as before", got)
	}
}

func TestLatestServerIsInGoMod(t *testing.T) {
	if p, err := pins.Find("../../..", program.LatestServer); err != nil || p.HasChanges() {
		t.Errorf("go.mod does not have nats-server %s: %v", program.LatestServer, err)
	}
}

// TestMakeChoosesTheServer: the go command ignores an overlay whose paths it spells otherwise.
func TestMakeChoosesTheServer(t *testing.T) {
	if got, want := ownVersion(t), cmp.Or(os.Getenv(pins.EnvVar), program.LatestServer); got != want {
		t.Errorf("the tests have nats-server %s, and the programs that they build %s: use 'make test NATS=%[1]s'", got, want)
	}
}
