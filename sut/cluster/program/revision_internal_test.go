package program

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/cluster"
)

func TestLastReleaseIsThatOfTheChangelog(t *testing.T) {
	text, err := os.ReadFile("../../../CHANGELOG.md")
	m := regexp.MustCompile("[|] `([0-9a-f]+)` [|]").FindSubmatch(text)
	if m == nil || string(m[1]) != lastReleaseCommit {
		t.Errorf("the changelog has %q, not %s (%v)", m, lastReleaseCommit, err)
	}
}

// The daemon prints one word. A tag has the name of the release's commit.
func TestUpgradesBeginWithTheLastReleaseIfGitHasIt(t *testing.T) {
	NeedGit(t)
	const server, file = natsPackage + " " + LatestServer, "cmd/membershipd/main.go"
	source := func(word string) []byte { return []byte(`package main; func main() { print("` + word + `") }`) }
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{file: {Data: source("released")},
		"go.mod":   {Data: []byte("module " + module + "\ngo 1.21\nrequire " + server + "\nreplace " + server + " => ./s")},
		"s/go.mod": {Data: []byte("module " + natsPackage)}, "go.sum": {}}); err != nil {
		t.Fatal(err)
	}
	git := func(args ...string) {
		if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	git("init")
	git("add", ".")
	git("-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-m", "release")
	if err := os.WriteFile(file, source("present"), 0o600); err != nil {
		t.Fatal(err)
	}
	o := Options{Cache: t.TempDir()}
	for _, want := range []string{"present", "released"} {
		b, err := Previous(t.Context(), cluster.Build{Kind: cluster.Membershipd}, o)
		out, _ := exec.Command(b.Path).CombinedOutput() // then it is empty
		if string(out) != want || (b.StandsInFor == "") != (want == "released") {
			t.Errorf("%+v prints %q, want %q (%v)", b, out, want, err)
		}
		if b.Commit == "" || strings.HasSuffix(b.Commit, "-dirty") != (want == "present") {
			t.Errorf("the %s source has the commit %q", want, b.Commit)
		}
		git("tag", "--force", lastReleaseCommit)
	}
	if b, err := Resolve(t.Context(), "membershipd@last-release", o); b.Name() != "membershipd@"+lastReleaseCommit {
		t.Errorf("%+v, %v", b, err)
	}
}
