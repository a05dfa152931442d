//go:build long

package program_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/unibus/unibus/sut/cluster/program"
)

// shop writes a module whose command imports its package store. That may import the module lib.
func shop(t *testing.T, store, lib string) program.Package {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":           {Data: []byte("module shop\ngo 1.22\nrequire lib v0.0.0\nreplace lib => ./lib\n")},
		"cmd/shop/main.go": {Data: []byte(`package main; import _ "shop/store"; func main() {}`)},
		"store/store.go":   {Data: []byte("package store\n" + store)},
		"lib/go.mod":       {Data: []byte("module lib\ngo 1.22\n")},
		"lib/lib.go":       {Data: []byte("package lib\n" + lib)},
	}); err != nil {
		t.Fatal(err)
	}
	return program.Package{Dir: filepath.Join(dir, "cmd", "shop")}
}

var simulated = program.Options{GOOS: program.Simulated}

func TestObstaclesNameTheirImports(t *testing.T) {
	program.NeedSimulation(t)
	for _, c := range []struct{ store, lib, chain, why string }{
		{`import _ "os/exec"`, "", "os/exec", "child processes"},
		{`import _ "lib"`, `import "C"`, "lib", "cgo"},
		{`import _ "lib"`, `import "database/sql"; func init() { sql.Register("x", nil) }`, "lib", "database driver"},
		{`import "database/sql"; var _, _ = sql.Open("x", "")`, "", "database/sql", "opens a database"},
		{`import _ "lib"`, `import "syscall"; var _ = syscall.Mmap`, "lib", "undefined: syscall.Mmap"},
	} {
		_, err := shop(t, c.store, c.lib).Build(t.Context(), simulated)
		o, ok := errors.AsType[*program.Obstacle](err)
		if !ok || strings.Join(o.Chain, " ") != "shop/cmd/shop shop/store "+c.chain || !strings.Contains(o.Why, c.why) {
			t.Errorf("want an obstacle at %s about %q, got: %v", c.chain, c.why, err)
		}
	}
}

func TestMistakesAreNoObstacles(t *testing.T) {
	program.NeedSimulation(t)
	p := shop(t, "var _ = typo", "")
	for dir, want := range map[string]string{
		".": "undefined: typo", "../../store": "package main", "missing": "not the folder", "..": "no Go files",
	} {
		_, err := program.Package{Dir: filepath.Join(p.Dir, dir)}.Build(t.Context(), simulated)
		if err == nil || errors.As(err, new(*program.Obstacle)) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want a plain error about %q, got: %v", dir, want, err)
		}
	}
}

func TestAPackageChangesOnlyWithItsSource(t *testing.T) {
	program.NeedSimulation(t)
	digest := func(p program.Package) string {
		b, err := p.Build(t.Context(), simulated)
		if err != nil {
			t.Fatal(err)
		}
		return b.Digest
	}
	const store, lib = `import _ "lib"`, `import _ "os/exec"` // a library may
	p := shop(t, store, lib)
	first := digest(p)
	if digest(shop(t, store, lib)) != first {
		t.Error("the same source in another folder gives another program")
	}
	edited := []byte("package lib; func init() { println() }")
	if err := os.WriteFile(filepath.Join(p.Dir, "../../lib/lib.go"), edited, 0o644); err != nil {
		t.Fatal(err)
	}
	if digest(p) == first {
		t.Error("an edit of a dependency gives the same program")
	}
}
