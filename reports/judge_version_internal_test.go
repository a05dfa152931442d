package reports

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

// neutralModules implement a fixed format or talk to the terminal, so their versions do not affect a verdict.
var neutralModules = []string{
	"github.com/klauspost/compress", "go.yaml.in/yaml/v3", "golang.org/x/mod", "golang.org/x/sys",
	"golang.org/x/term", "golang.org/x/text",
}

type listedModule struct {
	Path, Version string
	Main          bool
}

// listedPackage is a package as 'go list' describes it.
type listedPackage struct {
	ImportPath                          string
	Module                              *listedModule // nil in the standard library
	GoFiles, IgnoredGoFiles, EmbedFiles []string
}

// dependencies returns package verify and all that it imports, directly or not. Verification repeats everything that
// produces the files of a bundle.
func dependencies(t *testing.T) (packages []listedPackage) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-deps",
		"-json=ImportPath,Module,GoFiles,IgnoredGoFiles,EmbedFiles", "./verify")
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			t.Fatalf("read the output of go list: %v", err)
		}
		packages = append(packages, p)
	}
	return packages
}

func TestDigestCoversAllImportedCode(t *testing.T) {
	files, checked := checkerFiles(), 0
	for _, p := range dependencies(t) {
		switch m := p.Module; {
		case m == nil || slices.Contains(neutralModules, m.Path):
		case !m.Main:
			if checkerModules[m.Path] != m.Version {
				t.Errorf("the digest lacks %s %s: put it into checkerModules", m.Path, m.Version)
			}
		default:
			for _, name := range slices.Concat(p.GoFiles, p.IgnoredGoFiles, p.EmbedFiles) {
				name = path.Join(strings.TrimPrefix(p.ImportPath, m.Path+"/"), name)
				if _, found := files[name]; !found && !strings.HasSuffix(name, "_test.go") {
					t.Errorf("the digest lacks %s: embed it, and see checkerFiles", name)
				}
				checked++
			}
		}
	}
	if checked == 0 {
		t.Error("go list named no file of this module")
	}
}
