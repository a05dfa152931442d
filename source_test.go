package unibus_test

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

func output(t *testing.T, dir string, env []string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// TestSourceIsComplete: chaos contains every file of the programs that it builds, and no secrets.
func TestSourceIsComplete(t *testing.T) {
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}
		{{range .SFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .EmbedFiles}}{{$.ImportPath}}/{{.}} {{end}}{{end}}`
	names := output(t, ".", []string{"GOOS=linux", "CGO_ENABLED=0"}, "go", "list", "-deps", "-f", format,
		"./cmd/membershipd", "./cmd/faultd", "./cmd/powerfs", "./docker/pause") + " " +
		output(t, ".", []string{"GOOS=wasip1", "GOARCH=wasm"}, "go", "list", "-deps", "-f", format,
			"./cmd/membershipd", "./scenarios/simulated/harness", "./scenarios/explore/checker")
	if n := len(strings.Fields(names)); n < 300 {
		t.Fatalf("the programs have only %d files", n)
	}
	for name := range strings.FieldsSeq(names) {
		if _, err := fs.Stat(unibus.Source, strings.TrimPrefix(name, module)); err != nil {
			t.Errorf("%v: add a pattern to source.go", err)
		}
	}
	err := fs.WalkDir(unibus.Source, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && strings.HasPrefix(name, "sut/deploy/") && filepath.Ext(name) != ".go" {
			t.Errorf("chaos contains %s, from the folder in which operators keep their secrets", name)
		}
		there, _ := fs.Glob(os.DirFS("."), name+"/[a-z]*.go") // the pattern is well-formed
		if has, _ := fs.Glob(unibus.Source, name+"/[a-z]*.go"); name != "." && len(has) != len(there) {
			t.Errorf("chaos would take its own clone for another, because it lacks files of %s", name)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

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
	root, err := os.ReadFile("source.go")
	if err := errors.Join(err, os.CopyFS(clone, unibus.Source), os.Mkdir(filepath.Join(clone, "cmd", "probe"), 0o755),
		os.WriteFile(filepath.Join(clone, "source.go"), root, 0o644),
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
	downloads := filepath.Join(output(t, ".", nil, "go", "env", "GOMODCACHE"), "cache", "download")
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
