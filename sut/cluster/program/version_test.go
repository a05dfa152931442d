package program_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/internal/pins"
)

// TestVersionFollowsTheSources: a proof is about a binary, so a commit that changes no source of
// the daemon must not change the version that is linked into it.
func TestVersionFollowsTheSources(t *testing.T) {
	needGit(t)
	tree, err := program.FindSource(".")
	if err != nil {
		t.Fatal(err)
	}
	clone := filepath.Join(t.TempDir(), "tree")
	run := func(dir, program string, args ...string) string {
		t.Helper()
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@t", "GIT_COMMITTER_NAME=t",
			"GIT_COMMITTER_EMAIL=t@t")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s %v: %v\n%s", program, args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	if _, err := os.Stat(filepath.Join(tree, ".git")); err != nil {
		t.Skip("the source has no git history")
	}
	run(tree, "git", "clone", "-q", "--shared", tree, clone)
	version := func() string { return run(clone, "sh", "cmd/membershipd/version.sh") }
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
		"cmd/chaos/main.go", "reports/html.go"} {
		change(name)
		run(clone, "git", "add", "-A")
		run(clone, "git", "commit", "-q", "-m", "change "+name)
		if got := version(); got != before {
			t.Errorf("a change of %s changes the version from %s to %s", name, before, got)
		}
	}
	change("cmd/membershipd/main.go")
	if got := version(); got != before+"-dirty" {
		t.Errorf("the version of changed sources is %s, want %s-dirty", got, before)
	}
	run(clone, "git", "commit", "-q", "-a", "-m", "change the daemon")
	if got := version(); got == before || strings.HasSuffix(got, "-dirty") {
		t.Errorf("a new commit of the daemon has the version %s, as before", got)
	}
}

func TestLatestServerIsInGoMod(t *testing.T) {
	if p, err := pins.Find("../../..", program.LatestServer); err != nil || p.Differs() {
		t.Errorf("go.mod does not have nats-server %s: %v", program.LatestServer, err)
	}
}

// TestMakeChoosesTheServer: the go command ignores an overlay whose paths it spells otherwise.
func TestMakeChoosesTheServer(t *testing.T) {
	if got, want := ownVersion(t), cmp.Or(os.Getenv(pins.Variable), program.LatestServer); got != want {
		t.Errorf("the tests have nats-server %s, and the programs that they build %s: use 'make test NATS=%[1]s'", got, want)
	}
}
