package buildinfo

import (
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/unibus/unibus"
	natsrelease "github.com/unibus/unibus/sut/base/release"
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
		{"(devel)", clean, next + "-dev"}, // an archive within another repository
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
	tree := t.TempDir()
	if err := os.CopyFS(tree, unibus.Source); err != nil {
		t.Fatal(err)
	}
	const refused = "refused"
	dev := regexp.QuoteMeta(next) + `-dev\+[0-9a-f]{12}`
	for _, c := range []struct{ before, args, want string }{
		{"rm -f cmd/internal/buildinfo/released.txt", "", dev},
		{"", "-tag v" + next, refused},
		{"", "-release 0.0.1", refused},
		{"", "-release " + next + "-rc.1", next + "-rc.1"},
		{"", "-tag v" + next, refused},
		{"", "-release " + next, next},
		{"export GOOS=plan9; echo >README.md", "-tag v" + next, next},
		{"echo >>cmd/membershipd/main.go", "", dev},
	} {
		line := c.before + "\nsh cmd/membershipd/version.sh " + c.args + " || echo " + refused
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", line)
		cmd.Dir, cmd.Stderr = tree, t.Output()
		if out, err := cmd.Output(); !regexp.MustCompile("^" + c.want + "\n$").Match(out) {
			t.Errorf("%q prints %q, want %s (%v)", line, out, c.want, err)
		}
	}
}

// The harness asks less of an old nats-server, and tells it by the version of the build alone.
func TestReleaseIsNotTakenForAnOldServer(t *testing.T) {
	for _, v := range []string{next, next + "-dev+0123456789ab"} {
		if natsrelease.Before(v, "v2.15") {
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
