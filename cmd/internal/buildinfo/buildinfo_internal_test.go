package buildinfo

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/spelling"
)

var next = strings.TrimSpace(release)

func TestRecordedVersion(t *testing.T) {
	const commit = "0123456789ab"
	clean := []debug.BuildSetting{{Key: "vcs.revision", Value: commit + "cdef"}, {Key: "vcs.modified", Value: "false"}}
	dirty := []debug.BuildSetting{clean[0], {Key: "vcs.modified", Value: "true"}}
	dev := next + "-dev+" + commit
	for _, c := range []struct {
		module   string
		settings []debug.BuildSetting
		want     string
	}{
		{"", nil, next + "-dev"},
		{"(devel)", nil, next + "-dev"},
		{"(devel)", clean, dev},
		{"v0.0.0-20260101000000-" + commit, nil, dev},
		{"v0.4.1-0.20260101000000-" + commit, clean, dev},
		{"v0.0.0-20260101000000-" + commit + "+dirty", dirty, dev + "-dirty"},
		{"v0.4.0+dirty", dirty, dev + "-dirty"},
		{"v0.4.0", clean, "0.4.0"},
		{"v0.4.0-rc.1", nil, "0.4.0-rc.1"},
	} {
		if got := recorded(&debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}); got != c.want {
			t.Errorf("%q with %v has the version %s, want %s", c.module, c.settings, got, c.want)
		}
	}
}

func TestScriptSpellsVersionsAlike(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	const script = "cmd/membershipd/version.sh"
	text, err := os.ReadFile(filepath.Join("../../..", script))
	if err != nil {
		t.Fatal(err)
	}
	tree := t.TempDir()
	if err := os.CopyFS(tree, fstest.MapFS{
		script: {Data: text}, "cmd/internal/buildinfo/release.txt": {Data: []byte(release)},
		"go.mod": {Data: []byte("module example.com/a/b\n")}, "cmd/membershipd/main.go": {Data: []byte("package main\n")},
	}); err != nil {
		t.Fatal(err)
	}
	sh := func(line string) string {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", line)
		cmd.Dir, cmd.Stderr = tree, t.Output()
		cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL="+os.DevNull)
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return strings.TrimSpace(string(out))
	}
	after := func(step, want string) {
		if got := sh(step + "; sh " + script); got != want {
			t.Errorf("after %q the version is %s, want %s", step, got, want)
		}
	}
	after("true", next+"-dev")
	after("git init -q -b main", next+"-dev")
	sh("git add .; git -c user.name=t -c user.email=t@example.com commit -qm first")
	dev := next + "-dev+" + sh("git rev-parse --short=12 HEAD")
	after("git tag verified", dev)
	after("git tag v0.4.0", "0.4.0")
	after("echo >> cmd/membershipd/main.go", dev+"-dirty")
}

// The harness asks less of an old nats-server, and tells it by the version of the build alone.
func TestReleaseIsNotTakenForAnOldServer(t *testing.T) {
	for _, v := range []string{next, next + "-dev+0123456789ab"} {
		if spelling.ReleaseBefore(v, "v2.15") {
			t.Errorf("%s counts as an old nats-server", v)
		}
	}
}

func TestChangelogBeginsWithTheRelease(t *testing.T) {
	page, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if _, first, _ := strings.Cut(string(page), "\n## "); !strings.HasPrefix(first, next+"\n") {
		t.Errorf("the first section of CHANGELOG.md is not %s", next)
	}
}
