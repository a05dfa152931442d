// Package sources derives the daemon's version from the content of its sources, so that every copy of
// them gives the same binary. It asks neither git nor the go command.
package sources

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	// Folder is this package. The trees of releases up to 0.5.0 lack it.
	Folder = "sut/internal/sources"

	module = "github.com/unibus/unibus/"
	daemon = "cmd/membershipd"
	pins   = "sut/internal/pins/v*"
	// compiled matches the names that the go command does not ignore.
	compiled = "[^._]*"
)

var embedDirective = regexp.MustCompile(`\n[ \t]*//go:embed (.*)`)

// Patterns returns globs for the files of which the daemon is built, on any platform. They also match its tests.
func Patterns(tree fs.FS) ([]string, error) {
	patterns := []string{"go.mod", "go.sum", pins + ".mod", pins + ".sum"}
	packages := []string{daemon}
	for i := 0; i < len(packages); i++ {
		goFiles := path.Join(packages[i], compiled+".go")
		patterns = append(patterns, goFiles, path.Join(packages[i], compiled+".s"))
		names, err := files(tree, goFiles)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			imported, embedded, err := needs(tree, name)
			if err != nil {
				return nil, err
			}
			patterns = append(patterns, embedded...)
			for _, dir := range imported {
				if !slices.Contains(packages, dir) {
					packages = append(packages, dir)
				}
			}
		}
	}
	return patterns, nil
}

// needs returns the folders of this module that a Go file imports, and globs for what it embeds.
func needs(tree fs.FS, name string) (imported, embedded []string, err error) {
	text, err := fs.ReadFile(tree, name)
	if err != nil {
		return nil, nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
	if err != nil {
		return nil, nil, err
	}
	for _, spec := range file.Imports {
		if dir, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module); own {
			imported = append(imported, dir)
		}
		if spec.Path.Value != `"embed"` {
			continue
		}
		for _, m := range embedDirective.FindAllSubmatch(text, -1) {
			for pattern := range strings.FieldsSeq(string(m[1])) {
				embedded = append(embedded, path.Join(path.Dir(name), pattern))
			}
		}
	}
	return imported, embedded, nil
}

// files returns the sorted names that match, without tests.
func files(tree fs.FS, patterns ...string) (names []string, _ error) {
	for _, pattern := range patterns {
		matches, err := fs.Glob(tree, pattern)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", pattern, err)
		}
		names = append(names, matches...)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(n string) bool { return strings.HasSuffix(n, "_test.go") }), nil
}
