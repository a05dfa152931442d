package repository_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus"
	"github.com/unibus/unibus/sut/cluster/program"
)

// TestSourceIsComplete: chaos contains every file of itself and of the programs that it builds, and no secrets.
func TestSourceIsComplete(t *testing.T) {
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}
		{{range .SFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .EmbedFiles}}{{$.ImportPath}}/{{.}} {{end}}{{end}}`
	names := output(t, root, []string{"GOOS=linux", "CGO_ENABLED=0"}, "go", "list", "-deps", "-f", format,
		"./cmd/chaos", "./cmd/membershipd", "./cmd/faultd", "./cmd/powerfs", "./docker/pause") + " " +
		output(t, root, []string{"GOOS=wasip1", "GOARCH=wasm"}, "go", "list", "-deps", "-f", format,
			"./cmd/membershipd", "./scenarios/internal/run/simulated/harness", "./scenarios/explore/checker")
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
		there, _ := fs.Glob(checkout, name+"/[a-z]*.go") // the pattern is well-formed
		if has, _ := fs.Glob(unibus.Source, name+"/[a-z]*.go"); name != "." && len(has) != len(there) {
			t.Errorf("chaos would take its own clone for another, because it lacks files of %s", name)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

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

// A daemon that chaos builds from its embedded source must have the version of one that is built in a clone.
func TestContainedSourceHasTheSameVersion(t *testing.T) {
	want, err := program.SourceVersion(checkout)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := program.SourceVersion(unibus.Source); got != want {
		t.Errorf("the embedded source has the version %s, want %s (%v)", got, want, err)
	}
}
