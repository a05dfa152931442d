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

	"github.com/unibus/unibus/sut/spelling"
)

// compose-go reads the files of 'include' and 'extends' without limits, and has no hook for all of them. So this
// file visits them first. It leaves missing files and wrong syntax to compose-go.

const (
	maxFileBytes = 4 << 20
	pipeWithin   = 5 * time.Second
)

// references are the keys of a Compose file that name such files.
type references struct {
	Include        []inclusion
	Services, Jobs map[string]struct{ Extends struct{ File string } }
}

type inclusion struct {
	Path      fileNames
	Directory string    `yaml:"project_directory"`
	EnvFile   fileNames `yaml:"env_file"`
}

func (in *inclusion) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		return n.Decode(&in.Path)
	}
	type plain inclusion
	return n.Decode((*plain)(in))
}

type fileNames []string

func (f *fileNames) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind == yaml.ScalarNode {
		*f = fileNames{n.Value}
		return nil
	}
	return n.Decode((*[]string)(f))
}

// scope gives meaning to the names in a file.
type scope struct {
	dir string
	// base takes the place of dir for env_file and project_directory. In an included file, compose-go has a
	// relative path there, which begins at the working directory.
	base     string
	env      types.Mapping
	extended bool // the file's 'include' does not count
}

func (s scope) expand(name string) string {
	name, _ = template.SubstituteWithOptions(name, s.env.Resolve, template.WithoutLogging)
	return name
}

// visits are those of one project.
type visits struct {
	ended map[[sha256.Size]byte]bool // for each file and scope whose visit has begun
	files []string
}

func (v *visits) follow(ctx context.Context, text []byte, s scope) error {
	var doc yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); decoder.Decode(&doc) == nil; {
		var refs references
		_ = doc.Decode(&refs) // it passes over values of other types, such as 'extends: SERVICE'
		if s.extended {
			refs.Include = nil
		}
		for _, in := range refs.Include {
			if err := v.include(ctx, in, s); err != nil {
				return err
			}
		}
		for _, service := range slices.AppendSeq(slices.Collect(maps.Values(refs.Services)), maps.Values(refs.Jobs)) {
			file := resolve(s.dir, paths.ExpandUser(s.expand(service.Extends.File)))
			if err := v.visit(ctx, file, scope{dir: filepath.Dir(file), env: s.env, extended: true}); err != nil {
				return err
			}
		}
	}
	return nil
}

func (v *visits) include(ctx context.Context, in inclusion, outer scope) error {
	if len(in.Path) == 0 {
		return nil
	}
	s := scope{dir: filepath.Dir(resolve(outer.dir, outer.expand(in.Path[0])))}
	if dir := outer.expand(in.Directory); dir != "" {
		s.dir, s.base = resolve(outer.base, dir), dir
	} else {
		s.base = relative(outer.dir, s.dir)
	}
	var envFiles []string
	for _, name := range in.EnvFile {
		envFiles = append(envFiles, resolve(outer.base, outer.expand(name)))
	}
	if envFiles == nil {
		envFiles = []string{filepath.Join(s.dir, ".env")}
	}
	own := types.Mapping{}
	for _, file := range envFiles {
		if !hasContent(file) {
			continue
		} else if !isFile(file) {
			return notRegular(file)
		}
		values, err := readEnv(ctx, types.EnvFile{Path: file}, outer.env.Clone().Merge(own))
		if err != nil {
			return err
		}
		maps.Copy(own, values)
	}
	s.env = outer.env.Clone().Merge(own)
	for _, name := range in.Path {
		if err := v.visit(ctx, resolve(outer.dir, outer.expand(name)), s); err != nil {
			return err
		}
	}
	return nil
}

func (v *visits) visit(ctx context.Context, file string, s scope) error {
	if !hasContent(file) {
		return nil
	}
	key := sha256.Sum256(fmt.Append(nil, file, s))
	switch ended, begun := v.ended[key]; {
	case ended, begun && s.extended:
		return nil
	case begun:
		return fmt.Errorf("%s: the includes form a cycle", file)
	case !isFile(file):
		return notRegular(file)
	}
	v.ended[key], v.files = false, append(v.files, file)
	defer func() { v.ended[key] = true }()
	text, err := readFile(ctx, file, nil, s.env)
	if err != nil {
		return err
	}
	return v.follow(ctx, text, s)
}

func notRegular(file string) error {
	return fmt.Errorf("%s is a pipe or a device: 'include' and 'extends' take regular files of up to %d MiB", file,
		maxFileBytes>>20)
}

func hasContent(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir() && resolved(path) != os.DevNull
}

// readFile returns the text of a Compose file, which it reads unless that is given.
func readFile(ctx context.Context, path string, text []byte, env types.Mapping) (_ []byte, err error) {
	if text == nil {
		text, err = inTime(ctx, path, func() ([]byte, error) { return spelling.ReadFile(path, maxFileBytes) })
		if err != nil {
			return nil, err
		}
	}
	if err := new(spelling.Expansion).Add(string(text), env); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// inTime gives up on a pipe or a device that does not end. Its read stays blocked.
func inTime(ctx context.Context, path string, read func() ([]byte, error)) ([]byte, error) {
	if isFile(path) || !hasContent(path) {
		return read()
	}
	ctx, cancel := context.WithTimeout(ctx, pipeWithin)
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
		return nil, fmt.Errorf("%s is a pipe or a device, and did not end within the limit of %v", path, pipeWithin)
	}
}
