package program

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// contain makes this an installed program outside of any clone, with a pause command and so much
// more in its go.mod and go.sum.
func contain(t *testing.T, mod, sum, imports string) {
	t.Helper()
	embeddedSource = fstest.MapFS{
		"go.mod":               {Data: []byte("module " + module + "\n\ngo 1.21\n" + mod)},
		"go.sum":               {Data: []byte(sum)},
		"docker/pause/main.go": {Data: []byte("package main\n" + imports + "\nfunc main() {}\n")},
	}
	t.Cleanup(func() { embeddedSource = nil })
	t.Chdir(t.TempDir())
}

func TestUnpackedSourceIsMended(t *testing.T) {
	contain(t, "", "", "")
	b := &builder{Options: Options{Cache: t.TempDir()}}
	for _, harm := range []func(string) error{os.Remove, func(file string) error { return os.Truncate(file, 3) }} {
		tree, err := b.sourceTree(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(tree, "docker", "pause", "main.go")
		if err := harm(file); err != nil {
			t.Fatal(err)
		}
		_, err = b.sourceTree(t.Context())
		if text, _ := os.ReadFile(file); err != nil || !strings.Contains(string(text), "func main") {
			t.Errorf("the file has %q (%v)", text, err)
		}
	}
}

func TestInstalledSaysWhyItCannotBuild(t *testing.T) {
	const hash = " h1:47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=\n"
	contain(t, "require example.com/gone v1.0.0\n",
		"example.com/gone v1.0.0"+hash+"example.com/gone v1.0.0/go.mod"+hash, `import _ "example.com/gone"`)
	t.Setenv("GOPROXY", "off")
	if err := Available(); err != nil {
		t.Error(err)
	}
	_, err := Pause(t.Context(), Options{Cache: t.TempDir()})
	if err == nil || !strings.Contains(err.Error(), "GOPROXY=off") {
		t.Errorf("a download that fails: %v", err)
	}
	t.Setenv("PATH", "")
	if err := Available(); !errors.Is(err, ErrNoGo) {
		t.Errorf("without Go: %v", err)
	}
}
