package pins_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/internal/pins"
)

func folderWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir, all := filepath.Join(t.TempDir(), "a folder"), fstest.MapFS{}
	for name, text := range files {
		all[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, all); err != nil {
		t.Fatal(err)
	}
	return dir
}

func apply(t *testing.T, tree, name string) string {
	t.Helper()
	p, err := pins.FindOrCompute(t.Context(), tree, name)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := p.WriteModFiles(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

const requireServer = "require " + pins.Server

var pinned = map[string]string{
	"go.mod": "module m\ngo 1.21\n" + requireServer + " v2.1.3\nrequire a.example v1.0.0\nrequire b.example v1.9.0\n",
	"go.sum": "old\nshared\n",

	pins.Folder + "/v2.1.9.mod": requireServer + " v2.1.9\n",
	pins.Folder + "/v2.1.9.sum": "",
	pins.Folder + "/v2.1.10.mod": "go 1.22.0\ntoolchain go1.22.3\n" + requireServer + " v2.1.10\n" +
		"require a.example v1.1.0\nrequire b.example v1.1.0\nrequire c.example v1.1.0\n",
	pins.Folder + "/v2.1.10.sum": "shared\nnew\n",
}

func TestFind(t *testing.T) {
	t.Parallel()
	tree := folderWith(t, pinned)
	for name, want := range map[string]string{
		"v2.1.3": "v2.1.3 ", "v2.1.9": "v2.1.9 ", pins.Newest: "v2.1.10 go1.22.3",
		apply(t, tree, "v2.1.10"): "v2.1.10 go1.22.3",
	} {
		p, err := pins.Find(tree, name)
		if got := p.Version + " " + p.Toolchain(); err != nil || got != want || p.HasChanges() == (name == "v2.1.3") {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
	for _, name := range []string{"v2.1.4", "2.1.9", "latest", tree} {
		_, err := pins.Find(tree, name)
		if !errors.Is(err, pins.ErrNotPinned) || !strings.Contains(err.Error(), "v2.1.3, v2.1.9, v2.1.10") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPinFollowsGoMod(t *testing.T) {
	t.Parallel()
	dir := apply(t, folderWith(t, pinned), pins.Newest)
	for file, lines := range map[string][]string{
		"go.mod": {"go 1.22.0", pins.Server + " v2.1.10", "a.example v1.1.0", "b.example v1.9.0", "c.example v1.1.0"},
		"go.sum": {"old\nshared\nnew"},
	} {
		text, err := os.ReadFile(filepath.Join(dir, file))
		for _, line := range lines {
			if !strings.Contains(string(text), line+"\n") {
				t.Errorf("%s lacks %q (%v):\n%s", file, line, err, text)
			}
		}
	}
}

func TestOverlayChangesOnlyItsTree(t *testing.T) {
	t.Parallel()
	server := folderWith(t, map[string]string{"go.mod": "module " + pins.Server + "\ngo 1.21\n", "go.sum": "",
		"main.go": "package main"})
	files := map[string]string{"go.mod": "module m\ngo 1.21\n" + requireServer + " v2.1.3\nreplace " + pins.Server +
		" => ./own\n", "go.sum": "", "m.go": "package m", "own/go.mod": "module " + pins.Server}
	tree, other, link := folderWith(t, files), folderWith(t, files), filepath.Join(t.TempDir(), "link")
	tree, err := filepath.EvalSymlinks(tree)
	if err := errors.Join(err, os.Symlink(tree, link)); err != nil {
		t.Fatal(err)
	}
	flags := `GOFLAGS="-overlay=` + filepath.Join(apply(t, link, server), "overlay.json") + `"`
	for dir, want := range map[string]string{tree: server, link: server, other: "./own"} {
		cmd := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Replace.Path}}", pins.Server)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), flags)
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("in %s the server is %s (%v), want %s", dir, out, err, want)
		}
	}
	if text, err := os.ReadFile(filepath.Join(tree, "go.mod")); string(text) != files["go.mod"] {
		t.Errorf("go.mod has changed (%v):\n%s", err, text)
	}
	if _, err := pins.FindOrCompute(t.Context(), tree, other); err == nil {
		t.Error("another module passes for nats-server")
	}
}

func TestPinsOfThisTreeAreNewerThanGoMod(t *testing.T) {
	t.Parallel()
	all, err := pins.All("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if all[0].HasChanges() || len(all) > 1 && all[1].Version == all[0].Version {
		t.Errorf("go.mod has caught up with %s: delete its pin", all[0].Version)
	}
}
