package sources

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	servers "github.com/unibus/unibus/sut/internal/pins"
)

const root = "../../.."

func smallTree() fstest.MapFS {
	return fstest.MapFS{
		"go.mod": {Data: []byte("require (\n\tpinned v1\n\tother v1\n)\n")}, "go.sum": {},
		nextReleaseFile:            {Data: []byte("1.2.0")},
		"sut/internal/pins/v2.mod": {Data: []byte("require pinned v2\n")},
		"cmd/membershipd/main.go":  {Data: []byte(`package main; import "` + modulePrefix + `lib"`)},
		"lib/lib.go":               {Data: []byte("package lib\nimport \"embed\"\n//go:embed data/*.txt\nvar f embed.FS")},
	}
}

func TestOnlySourcesChangeTheVersion(t *testing.T) {
	const before = "1.2.0-dev+fcd211da4bb7" // released trees depend on the rules that give this digest
	for changes, names := range map[bool][]string{
		true: {"go.mod", "go.sum", "sut/internal/pins/v2.sum", "lib/lib.go", "lib/New_darwin.go", "lib/a.s",
			"lib/data/a.txt"},
		false: {"lib/README.md", "lib/lib_test.go", "lib/lib.go~", "lib/.#lib.go", "lib/._lib.go", "lib/_old.go",
			"lib/lib.go.orig", "lib/data/a.txt.swp", "lib/unused/a.go", "sut/internal/pins/v2.mod~", ".git/HEAD"},
	} {
		for _, name := range names {
			tree := smallTree()
			tree[name] = &fstest.MapFile{Data: []byte("package lib")}
			if got, err := Version(tree); err != nil || (got != before) != changes {
				t.Errorf("with a new %s the version is %s (%v)", name, got, err)
			}
		}
	}
}

func TestPatternsHaveWhatGoCompiles(t *testing.T) {
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.ImportPath}}/{{.}} {{end}}
		{{range .SFiles}}{{$.ImportPath}}/{{.}} {{end}}{{range .EmbedFiles}}{{$.ImportPath}}/{{.}} {{end}}{{end}}`
	out, errList := exec.CommandContext(t.Context(), "go", "list", "-buildvcs=false", "-deps", "-f", format,
		modulePrefix+daemonDir).Output()
	patterns, errPatterns := Patterns(os.DirFS(root))
	names, err := globSources(os.DirFS(root), patterns...)
	if err := errors.Join(errList, errPatterns, err); err != nil {
		t.Fatal(err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		if !slices.Contains(names, strings.TrimPrefix(name, modulePrefix)) {
			t.Errorf("the version does not follow %s", name)
		}
	}
}

// A chaos binary embeds the go.mod and go.sum with which it was built, and those have a pin merged in.
func TestMergedPinKeepsTheVersion(t *testing.T) {
	checkout := os.DirFS(root)
	want, errVersion := Version(checkout)
	all, err := servers.All(root)
	if err := errors.Join(errVersion, err); err != nil {
		t.Fatal(err)
	}
	for _, pin := range all {
		merged, err := pin.WriteModFiles(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Version(withModFiles{checkout, os.DirFS(merged)}); got != want {
			t.Errorf("with nats-server %s the version is %s, want %s (%v)", pin.Version, got, want, err)
		}
	}
}

// withModFiles is a source tree whose go.mod and go.sum come from modFiles.
type withModFiles struct{ tree, modFiles fs.FS }

func (w withModFiles) Open(name string) (fs.File, error) {
	if name == "go.mod" || name == "go.sum" {
		return w.modFiles.Open(name)
	}
	return w.tree.Open(name)
}
