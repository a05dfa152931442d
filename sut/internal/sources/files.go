// Package sources derives membershipd's version from a digest of its source files, so that every copy of the same
// sources builds the same binary. It needs neither git nor the go command.
//
// [Patterns] finds the files by following imports from the daemon's main package. [Record] stores their digest for a
// release, and [Version] compares the current digest with that record.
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
	// Folder is this package's directory in a source tree. Releases up to 0.5.0 lack it.
	Folder = "sut/internal/sources"

	modulePrefix = "github.com/unibus/unibus/"
	daemonDir    = "cmd/membershipd"
	pinsGlob     = "sut/internal/pins/v*" // changes to go.mod and go.sum that select another nats-server version
	// compiledGlob matches the file names that the go command does not ignore.
	compiledGlob = "[^._]*"
)

var embedDirective = regexp.MustCompile(`\n[ \t]*//go:embed (.*)`)

// Patterns returns glob patterns for all files from which the daemon is built, on any platform. The patterns also
// match test files.
func Patterns(tree fs.FS) ([]string, error) {
	patterns := []string{"go.mod", "go.sum", pinsGlob + ".mod", pinsGlob + ".sum"}
	packages := []string{daemonDir}
	for i := 0; i < len(packages); i++ {
		goFiles := path.Join(packages[i], compiledGlob+".go")
		patterns = append(patterns, goFiles, path.Join(packages[i], compiledGlob+".s"))
		names, err := globSources(tree, goFiles)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			imported, embedded, err := dependencies(tree, name)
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

// dependencies returns the directories of this module's packages that the Go file name imports, and glob patterns for
// the files that it embeds.
func dependencies(tree fs.FS, name string) (imported, embedded []string, err error) {
	text, err := fs.ReadFile(tree, name)
	if err != nil {
		return nil, nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, text, parser.ImportsOnly)
	if err != nil {
		return nil, nil, err
	}
	for _, spec := range file.Imports {
		if dir, own := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), modulePrefix); own {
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

// globSources returns the sorted names of the files that match any of the patterns, except for test files.
func globSources(tree fs.FS, patterns ...string) (names []string, _ error) {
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
