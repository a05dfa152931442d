//go:build long

package repository_test

import (
	"archive/zip"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus"
)

// probe gets a helper as chaos does, and takes a fraction of the time to compile.
const probe = `package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/unibus/unibus"
	"github.com/unibus/unibus/sut/cluster/program"
)

func main() {
	program.UseSource(unibus.Source)
	path, err := program.Pause(context.Background(), program.Options{Cache: os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(program.Digest(path))
}
`

// TestInstalled: a program that 'go install' has built needs neither its clone nor its module again.
func TestInstalled(t *testing.T) {
	if testing.Short() {
		t.Skip("builds programs")
	}
	clone, bin, proxy := t.TempDir(), t.TempDir(), t.TempDir()
	embeds, err := fs.ReadFile(checkout, "source.go")
	if err := errors.Join(err, os.CopyFS(clone, unibus.Source), os.Mkdir(filepath.Join(clone, "cmd", "probe"), 0o755),
		os.WriteFile(filepath.Join(clone, "source.go"), embeds, 0o644),
		os.WriteFile(filepath.Join(clone, "cmd", "probe", "main.go"), []byte(probe), 0o644)); err != nil {
		t.Fatal(err)
	}
	run := func(dir, installed string) string {
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, installed, "probe"), t.TempDir())
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOPROXY=off")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("installed from the %s: %v\n%s", installed, err, out)
		}
		return string(out)
	}
	install := func(dir, to, pkg string, env ...string) {
		output(t, dir, append(env, "CGO_ENABLED=0", "GOWORK=off", "GOBIN="+filepath.Join(bin, to)),
			"go", "install", "-trimpath", "-buildvcs=false", "-modcacherw", pkg)
	}

	install(clone, "clone", "./cmd/probe")
	publish(t, clone, proxy)
	downloads := filepath.Join(output(t, root, nil, "go", "env", "GOMODCACHE"), "cache", "download")
	install(bin, "proxy", module+"cmd/probe@v0.1.0", "GOPROXY=file://"+proxy+",file://"+downloads,
		"GOMODCACHE="+t.TempDir(), "GOSUMDB=off", "GOPRIVATE=", "GONOPROXY=")

	want := run(clone, "clone")
	if !strings.HasPrefix(want, "sha256:") {
		t.Fatalf("in its clone: %s", want)
	}
	changed := "package main\n\nfunc init() { println() }\n"
	if err := os.WriteFile(filepath.Join(clone, "docker", "pause", "later.go"), []byte(changed), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := run(clone, "clone"); !strings.Contains(got, "docker/pause/later.go differs") {
		t.Errorf("in a clone that has changed: %s", got)
	}
	if err := os.RemoveAll(clone); err != nil {
		t.Fatal(err)
	}
	for _, installed := range []string{"clone", "proxy"} {
		if got := run(t.TempDir(), installed); got != want {
			t.Errorf("installed from the %s, it builds %s; want %s", installed, got, want)
		}
	}
}

// publish puts a tree into the folder of a module proxy, as v0.1.0.
func publish(t *testing.T, tree, proxy string) {
	t.Helper()
	const prefix = "github.com/unibus/unibus@v0.1.0"
	dir := filepath.Join(proxy, module, "@v")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	var archive strings.Builder
	w := zip.NewWriter(&archive)
	err := fs.WalkDir(os.DirFS(tree), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		b, err := os.ReadFile(filepath.Join(tree, name))
		if err != nil {
			return err
		}
		to, err := w.CreateHeader(&zip.FileHeader{Name: prefix + "/" + name})
		if err == nil {
			_, err = to.Write(b)
		}
		return err
	})
	mod, errMod := os.ReadFile(filepath.Join(tree, "go.mod"))
	err = errors.Join(err, errMod, w.Close())
	for name, text := range map[string]string{"list": "v0.1.0\n", "v0.1.0.info": `{"Version":"v0.1.0"}`,
		"v0.1.0.mod": string(mod), "v0.1.0.zip": archive.String()} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
}
