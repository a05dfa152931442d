package compose

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/base/spelling"
)

// This file protects against project files that are huge or never end, such as a pipe or a device.
//
// compose-go reads the files named by 'include' and 'extends' without any limit, and has no hook that covers all of
// them. So fileChecker walks the same files first, resolving paths as compose-go does, and rejects those that are too
// large, not regular, or part of an include cycle. Missing files and syntax errors are left for compose-go to report.

const (
	maxFileBytes    = 4 << 20
	pipeReadTimeout = 5 * time.Second
)

// fileReferences holds the keys of a Compose file that name other Compose files.
type fileReferences struct {
	Include        []includeEntry
	Services, Jobs map[string]struct{ Extends struct{ File string } }
}

// includeEntry is one entry of 'include'. In YAML it is a path or a mapping.
type includeEntry struct {
	Path      fileNames
	Directory string    `yaml:"project_directory"`
	EnvFile   fileNames `yaml:"env_file"`
}

func (in *includeEntry) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		return n.Decode(&in.Path)
	}
	type plain includeEntry
	return n.Decode((*plain)(in))
}

// fileNames is a list of paths that YAML may also give as a single string.
type fileNames []string

func (f *fileNames) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		*f = fileNames{n.Value}
		return nil
	}
	return n.Decode((*[]string)(f))
}

// scope is the context in which the paths and variables of one Compose file are resolved.
type scope struct {
	dir string // the directory that relative paths start from
	// base replaces dir for env_file and project_directory. For an included file, compose-go keeps a relative path here,
	// which therefore resolves against the process's working directory.
	base       string
	env        types.Mapping
	viaExtends bool // the file was reached through 'extends', so its 'include' is ignored
}

// expand substitutes the variables in a file name.
func (s scope) expand(name string) string {
	name, _ = template.SubstituteWithOptions(name, s.env.Resolve, template.WithoutLogging)
	return name
}

// fileChecker walks the files that one project includes or extends.
type fileChecker struct {
	finished map[[sha256.Size]byte]bool // by hash of file and scope; false while the visit is in progress
	files    []string                   // the files visited so far
}

// visitReferences visits the files that a Compose file includes or extends. text may have several YAML documents.
func (v *fileChecker) visitReferences(ctx context.Context, text []byte, s scope) error {
	var doc yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); decoder.Decode(&doc) == nil; {
		var refs fileReferences
		_ = doc.Decode(&refs) // skips values of other types, such as 'extends: SERVICE'
		if s.viaExtends {
			refs.Include = nil
		}
		for _, in := range refs.Include {
			if err := v.include(ctx, in, s); err != nil {
				return err
			}
		}
		for _, service := range slices.AppendSeq(slices.Collect(maps.Values(refs.Services)), maps.Values(refs.Jobs)) {
			file := resolvePath(s.dir, paths.ExpandUser(s.expand(service.Extends.File)))
			if err := v.visit(ctx, file, scope{dir: filepath.Dir(file), env: s.env, viaExtends: true}); err != nil {
				return err
			}
		}
	}
	return nil
}

// include visits the files of one 'include' entry, with the variables of its env files.
func (v *fileChecker) include(ctx context.Context, in includeEntry, outer scope) error {
	if len(in.Path) == 0 {
		return nil
	}
	// An included project's directory is its project_directory, or else the directory of its first file.
	s := scope{dir: filepath.Dir(resolvePath(outer.dir, outer.expand(in.Path[0])))}
	if dir := outer.expand(in.Directory); dir != "" {
		s.dir, s.base = resolvePath(outer.base, dir), dir
	} else {
		s.base = relative(outer.dir, s.dir)
	}
	var envFiles []string
	for _, name := range in.EnvFile {
		envFiles = append(envFiles, resolvePath(outer.base, outer.expand(name)))
	}
	if envFiles == nil {
		envFiles = []string{filepath.Join(s.dir, ".env")}
	}
	included := types.Mapping{}
	for _, file := range envFiles {
		if !hasContent(file) {
			continue
		} else if !isFile(file) {
			return notRegular(file)
		}
		values, err := readEnv(ctx, types.EnvFile{Path: file}, outer.env.Clone().Merge(included))
		if err != nil {
			return err
		}
		maps.Copy(included, values)
	}
	s.env = outer.env.Clone().Merge(included) // Merge keeps existing keys, so the outer variables win
	for _, name := range in.Path {
		if err := v.visit(ctx, resolvePath(outer.dir, outer.expand(name)), s); err != nil {
			return err
		}
	}
	return nil
}

// visit checks one file and the files that it refers to, once for each scope.
func (v *fileChecker) visit(ctx context.Context, file string, s scope) error {
	if !hasContent(file) {
		return nil
	}
	key := sha256.Sum256(fmt.Append(nil, file, s))
	switch finished, begun := v.finished[key]; {
	case finished, begun && s.viaExtends: // services of one file may extend each other, so that is no include cycle
		return nil
	case begun:
		return fmt.Errorf("%s: the includes form a cycle", file)
	case !isFile(file):
		return notRegular(file)
	}
	v.finished[key] = false
	v.files = append(v.files, file)
	defer func() { v.finished[key] = true }()
	text, err := readFile(ctx, file, nil, s.env)
	if err != nil {
		return err
	}
	return v.visitReferences(ctx, text, s)
}

func notRegular(file string) error {
	return fmt.Errorf("%s is a pipe or a device: 'include' and 'extends' take regular files of up to %d MiB", file,
		maxFileBytes>>20)
}

// hasContent reports whether path exists and is neither a directory nor /dev/null.
func hasContent(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir() && evalSymlinks(path) != os.DevNull
}

// readFile returns the content of a Compose file, or text if that is not nil. It fails if the file is too large, or
// would be after its variables are expanded.
func readFile(ctx context.Context, path string, text []byte, env types.Mapping) (_ []byte, err error) {
	if text == nil {
		text, err = readWithTimeout(ctx, path, func() ([]byte, error) { return spelling.ReadFile(path, maxFileBytes) })
		if err != nil {
			return nil, err
		}
	}
	// Add only measures the size that the text would have with its variables expanded.
	if err := new(spelling.Expansion).Add(string(text), env); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// readWithTimeout calls read, and gives up after pipeReadTimeout if path is a pipe or a device. The read cannot be
// interrupted, so its goroutine then stays blocked.
func readWithTimeout(ctx context.Context, path string, read func() ([]byte, error)) ([]byte, error) {
	if isFile(path) || !hasContent(path) {
		return read()
	}
	ctx, cancel := context.WithTimeout(ctx, pipeReadTimeout)
	defer cancel()
	var text []byte
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return text, err
	case <-ctx.Done():
		return nil, fmt.Errorf("%s is a pipe or a device, and reading it timed out after %v; use a regular file",
			path, pipeReadTimeout)
	}
}
