package membershipd_test

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// A use is a name in one file of this package that another file declares.
type use struct{ file, name, declaredIn string }

func usesBetweenFiles(t *testing.T) (all []use) {
	t.Helper()
	dir, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	set := token.NewFileSet()
	var files []*ast.File
	for _, name := range dir.GoFiles {
		file, err := parser.ParseFile(set, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	// Imports would take seconds to load. The package's own names resolve without them.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, _ := (&types.Config{Error: func(error) {}}).Check(dir.Name, set, files, info)
	for name, object := range info.Uses {
		u := use{set.Position(name.Pos()).Filename, name.Name, set.Position(object.Pos()).Filename}
		if object.Pkg() == pkg && u.file != u.declaredIn {
			all = append(all, u)
		}
	}
	if !slices.Contains(all, use{"daemon.go", "newNode", "node.go"}) {
		t.Fatalf("%d uses were found, but not that of newNode", len(all))
	}
	return all
}

func TestNoPartGetsTheDaemon(t *testing.T) {
	t.Parallel()
	mayUse := map[string][]string{"daemon.go": nil, "node.go": {"daemon.go", "startup.go", "shutdown.go"}}
	for _, u := range usesBetweenFiles(t) {
		if files, limited := mayUse[u.declaredIn]; limited && !slices.Contains(files, u.file) {
			t.Errorf("%s uses %s of %s: give the part only what it needs", u.file, u.name, u.declaredIn)
		}
	}
}

func TestFilesDependInOneDirection(t *testing.T) {
	t.Parallel()
	uses := map[string][]use{}
	for _, u := range usesBetweenFiles(t) {
		uses[u.file] = append(uses[u.file], u)
	}
	checked := map[string]bool{}
	var follow func(file string, path []use)
	follow = func(file string, path []use) {
		if i := slices.IndexFunc(path, func(u use) bool { return u.file == file }); i >= 0 {
			t.Fatalf("these uses form a cycle: %+v", path[i:])
		}
		if !checked[file] {
			for _, u := range uses[file] {
				follow(u.declaredIn, append(path, u))
			}
			checked[file] = true
		}
	}
	for file := range uses {
		follow(file, nil)
	}
}
