// Command typecheck checks that the packages below the current folder, and their tests, compile for
// other platforms:
//
//	typecheck darwin/arm64 linux/arm64
//
// It only reads source. 'go vet' would first compile every dependency for each platform, which
// takes minutes.
package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	dir, err := os.Getwd()
	for _, platform := range os.Args[1:] {
		err = errors.Join(err, check(dir, platform))
	}
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// check type-checks the packages below dir for a platform, given as GOOS/GOARCH.
func check(dir, platform string) error {
	goos, goarch, _ := strings.Cut(platform, "/")
	roots, err := packages.Load(&packages.Config{
		// With NeedDeps and NeedSyntax, the types of dependencies come from their source too.
		Mode: packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax,
		Dir:  dir, Tests: true, Env: append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0"),
		ParseFile: func(fset *token.FileSet, name string, source []byte) (*ast.File, error) {
			file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
			if err == nil && !strings.HasPrefix(name, dir+string(filepath.Separator)) && filepath.Ext(name) == ".go" {
				dropBodies(file)
			}
			return file, err
		},
	}, "./...")
	if err != nil {
		return fmt.Errorf("%s: %w", platform, err)
	}
	if len(roots) == 0 {
		return fmt.Errorf("%s: no package is below %s", platform, dir)
	}
	var lines []string
	for p := range packages.Postorder(roots) {
		for _, e := range p.Errors {
			// Ignore type errors in dependencies, where dropBodies leaves unused imports.
			if e.Kind != packages.TypeError || slices.Contains(roots, p) {
				lines = append(lines, platform+": "+e.Error())
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}
	slices.Sort(lines) // a package and its test variant have the same errors
	return errors.New(strings.Join(slices.Compact(lines), "\n"))
}

// dropBodies removes the function bodies from a dependency's file. Importers need only the declarations, and
// skipping the bodies saves type-checking time.
func dropBodies(file *ast.File) {
	for _, d := range file.Decls {
		if f, ok := d.(*ast.FuncDecl); ok {
			f.Body = nil
		}
	}
}
