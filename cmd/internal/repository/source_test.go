package repository_test

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus"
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
