package program_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

// TestHistory: a bisection tests a merged branch first, and then its commits.
func TestHistory(t *testing.T) {
	program.NeedGit(t)
	repo := t.TempDir()
	for key, value := range map[string]string{
		"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "url." + repo + ".insteadOf", "GIT_CONFIG_VALUE_0": program.Repository,
	} {
		t.Setenv(key, value)
	}
	for _, args := range []string{
		"init --quiet --initial-branch=main", "commit --quiet --allow-empty -m first", "tag v2.0.1",
		"switch --quiet --create branch", "commit --quiet --allow-empty -m one", "commit --quiet --allow-empty -m two",
		"switch --quiet main", "merge --quiet --no-ff -m merged branch", "commit --quiet --allow-empty -m release",
		"tag v2.0.2",
	} {
		words := append([]string{"-C", repo}, strings.Fields(args)...)
		if out, err := exec.Command("git", words...).CombinedOutput(); err != nil {
			t.Fatalf("git %s: %v: %s", args, err, out)
		}
	}
	opts := program.Options{Cache: t.TempDir()}
	subjects := func(newer string) (commits, names []string) {
		commits, err := program.Commits(t.Context(), "v2.0.1", newer, opts)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range commits {
			name, err := program.Subject(t.Context(), c, opts)
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, name)
		}
		return commits, names
	}
	commits, names := subjects("v2.0.2")
	if !slices.Equal(names, []string{"merged"}) {
		t.Fatalf("between the releases: %q", names)
	}
	if _, names = subjects(commits[0]); !slices.Equal(names, []string{"one", "two"}) {
		t.Errorf("in the merged branch: %q", names)
	}
	version, err := program.VersionOfCommit(t.Context(), commits[0], opts)
	if want := "v2.0.1-3-g" + commits[0]; err != nil || version != want {
		t.Errorf("the version is %q, %v; want %q", version, err, want)
	}
}
