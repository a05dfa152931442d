package program

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/internal/pins"
)

// contain makes this an installed program outside of any clone, with a pause command and so much
// more in its go.mod and go.sum.
func contain(t *testing.T, mod, sum, imports string) {
	t.Helper()
	contained = fstest.MapFS{
		"go.mod":               {Data: []byte("module " + module + "\n\ngo 1.21\n" + mod)},
		"go.sum":               {Data: []byte(sum)},
		"docker/pause/main.go": {Data: []byte("package main\n" + imports + "\nfunc main() {}\n")},
	}
	t.Cleanup(func() { contained = nil })
	t.Chdir(t.TempDir())
}

func TestUnpackedSourceIsMended(t *testing.T) {
	contain(t, "", "", "")
	b := &builder{Options: Options{Cache: t.TempDir()}}
	for _, harm := range []func(string) error{os.Remove, func(file string) error { return os.Truncate(file, 3) }} {
		tree, err := b.source(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(tree, "docker", "pause", "main.go")
		if err := harm(file); err != nil {
			t.Fatal(err)
		}
		_, err = b.source(t.Context())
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

// TestInstalledEmbedsTheChosenServer has a daemon that prints its server. The servers are folders.
func TestInstalledEmbedsTheChosenServer(t *testing.T) {
	const newer = "v2.99.0"
	require := func(v string) string { return fmt.Sprintf("require %s %s\nreplace %[1]s => ./%s\n", natsPackage, v) }
	contain(t, require(LatestServer), "", "")
	add := func(name, text string) { contained.(fstest.MapFS)[name] = &fstest.MapFile{Data: []byte(text)} }
	add("cmd/membershipd/main.go", `package main; import s "`+natsPackage+`"; func main() { print(s.V) }`)
	add(pins.Folder+"/"+newer+".mod", require(newer))
	add(pins.Folder+"/"+newer+".sum", "")
	for _, v := range []string{LatestServer, newer} {
		add(v+"/go.mod", "module "+natsPackage)
		add(v+"/s.go", `package s; const V = "`+v+`"`)
	}
	o := Options{Cache: t.TempDir()}
	for _, c := range []struct{ ofMake, sut, server, name string }{
		{"", "membershipd", LatestServer, "membershipd"},
		{"", "membershipd+newest", newer, "membershipd+" + newer},
		{newer, "membershipd", newer, "membershipd+" + newer},
		{newer, "membershipd+" + LatestServer, LatestServer, "membershipd+" + LatestServer},
	} {
		t.Setenv(pins.Variable, c.ofMake)
		b, err := Resolve(t.Context(), c.sut, o)
		if err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command(b.Path).CombinedOutput(); string(out) != c.server || b.Name() != c.name {
			t.Errorf("%+v: %s has the server %s (%v)", c, b.Name(), out, err)
		}
		if given, err := File(t.Context(), b.Kind, b.Path); given.Embeds != c.server {
			t.Errorf("%+v: as a file it is %+v (%v)", c, given, err)
		}
		if from, err := Previous(t.Context(), b, o); from.Embeds != PreviousEmbedded || from.Digest == b.Digest {
			t.Errorf("%+v: upgrades begin with %+v (%v)", c, from, err)
		}
	}
	if _, err := Resolve(t.Context(), "membershipd+v2.98.0", o); !errors.Is(err, pins.ErrNotPinned) {
		t.Errorf("a server without a pin: %v", err)
	}
}
