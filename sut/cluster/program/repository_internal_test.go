package program

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// NeedGit skips a test without git. It hides the user's configuration, and the repository of a hook.
func NeedGit(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	for _, name := range gitOverrideVars {
		t.Setenv(name, "") // restores it after the test
		if err := os.Unsetenv(name); err != nil {
			t.Fatal(err)
		}
	}
	for name, value := range map[string]string{
		"GIT_CONFIG_GLOBAL": os.DevNull, "GIT_CONFIG_NOSYSTEM": "1", "GIT_CONFIG_COUNT": "0", "GIT_AUTHOR_NAME": "t",
		"GIT_AUTHOR_EMAIL": "t@example.com", "GIT_COMMITTER_NAME": "t", "GIT_COMMITTER_EMAIL": "t@example.com",
	} {
		t.Setenv(name, value)
	}
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, gitEnv(), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	return strings.TrimSpace(string(out))
}

// SmallClone returns a repository with two commits of a daemon.
func SmallClone(t *testing.T) string {
	t.Helper()
	NeedGit(t)
	tree := t.TempDir()
	shell(t, tree, `git init -q -b main; mkdir -p cmd/membershipd; echo module `+module+` >go.mod
		for n in first second; do echo "package $n" >cmd/membershipd/main.go; git add .; git commit -qm $n; done`)
	return tree
}

func TestCommitIsDirtyOnlyByTheDaemonsSources(t *testing.T) {
	tree := SmallClone(t)
	shell(t, tree, "git config status.showUntrackedFiles no; mkdir -p .git/info; echo 'hidden*' >.git/info/exclude")
	for change, suffix := range map[string]string{
		"touch README.md main_test.go main.go~ .#main.go hidden.txt; chmod +x main.go; git tag v1.0.0": "",
		"mkdir ../hidden; touch ../hidden/a.go":                                                        "",

		"echo >>main.go; git commit -qam third": "",
		"echo >>main.go":                        "-dirty",
		"rm main.go":                            "-dirty",
		"cp main.go new.go":                     "-dirty",
		"cp main.go hidden.go":                  "-dirty",
	} {
		head := shell(t, tree, "git reset -q --hard; git clean -qfdx; cd cmd/membershipd; "+change+"; git rev-parse HEAD")
		if got := commitOf(t.Context(), Options{Source: tree}); got != head+suffix {
			t.Errorf("after %q the commit is %s, want %s", change, got, head+suffix)
		}
	}
}

// Each copy lies within another repository, which has the commits. So has the one that the environment names.
func TestEachCopyHasOnlyItsOwnHistory(t *testing.T) {
	const archive, clone = "git -C .. archive HEAD | tar -x", `git clone -q "file://$ORIGIN" . `
	origin := SmallClone(t)
	first := shell(t, origin, "git config uploadpack.allowFilter true; git branch old HEAD~; git rev-parse old")
	t.Setenv("ORIGIN", origin)
	t.Setenv("GIT_DIR", filepath.Join(origin, ".git"))
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(t.TempDir(), "config"))
	shell(t, origin, "git config --global core.autocrlf true")
	for name, c := range map[string]struct {
		script, remedy string
		hasCommit      bool
	}{
		"full":    {clone, "", true},
		"partial": {clone + "--filter=blob:none", "", true},
		"shallow": {clone + "--depth 1", "--unshallow", true},
		"fetched": {clone + "--depth 1; git fetch -q --depth 1 origin old", "", true},
		"import":  {archive + "; git init -q -b main; git add .; git commit -qm import", "fetch a history", true},
		"archive": {archive, "use a full clone", false},
		"hollow":  {archive + "; mkdir .git", "use a full clone", false},
	} {
		shell(t, origin, "mkdir "+name+"; cd "+name+"; "+c.script)
		o, dir := Options{Source: filepath.Join(origin, name)}, t.TempDir()
		if got := commitOf(t.Context(), o); (got != "") != c.hasCommit || strings.HasSuffix(got, "-dirty") {
			t.Errorf("%s: the commit is %q", name, got)
		}
		if c.remedy != "" {
			if err := CheckHistory(t.Context(), "membershipd@"+first, o); err == nil ||
				!strings.Contains(err.Error(), c.remedy) {
				t.Errorf("%s: got %v, want the remedy %q", name, err, c.remedy)
			}
			continue
		}
		err := Checkout(t.Context(), first, dir, o)
		if text, _ := os.ReadFile(filepath.Join(dir, daemonPackage, "main.go")); string(text) != "package first\n" {
			t.Errorf("%s: the first commit has %q (%v)", name, text, err)
		}
	}
}
