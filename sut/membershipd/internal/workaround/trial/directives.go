package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// The trial command finds out whether a nats-server version still needs each of the daemon's workarounds, by running
// the workaround's tests with and without it. This file finds those tests in the source tree.

// A test is a test function or subtest that a directive in its doc comment assigns to a workaround:
//
//	//workaround:test NAME [SUBTEST]   reproduces the server's bug when the workaround is off
//	//workaround:unit NAME [SUBTEST]   tests the workaround's mechanism, so it fails without it even on a fixed server
type test struct {
	dir, name string
	unit      bool
}

// findTests returns the tests below sut that have a directive, keyed by workaround name.
func findTests(repository fs.FS) (map[string][]test, error) {
	all := map[string][]test{}
	return all, fs.WalkDir(repository, "sut", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(repository, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Doc != nil {
				if err := addTests(all, path.Dir(name), f); err != nil {
					return fmt.Errorf("%s: %s: %w", name, f.Name, err)
				}
			}
		}
		return nil
	})
}

// addTests adds f to all once for each workaround directive in its doc comment. dir is f's package directory.
func addTests(all map[string][]test, dir string, f *ast.FuncDecl) error {
	for _, line := range f.Doc.List {
		directive, ok := ast.ParseDirective(line.Slash, line.Text)
		if !ok || directive.Tool != "workaround" {
			continue
		}
		name, subtest, _ := strings.Cut(directive.Args, " ")
		if _, err := workaround.ByName(name); err != nil {
			return err
		}
		if directive.Name != "test" && directive.Name != "unit" {
			return fmt.Errorf("unknown directive %s", line.Text)
		}
		subtest = strings.ReplaceAll(subtest, " ", "_") // as package testing does
		all[name] = append(all[name],
			test{dir: dir, name: path.Join(f.Name.Name, subtest), unit: directive.Name == "unit"})
	}
	return nil
}
