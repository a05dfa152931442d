// Package compose runs a user's Compose project as a test's own copy, and replaces only its NATS services.
//
//	files ── Read ──> Source ── ForTest ──> Project ── Create ──> stack
//
//	service ──> relay, under the name of a NATS service ══ its stdio ══> tap ──> node
//	service <── gateway, on all networks                <═ its stdio ═══ drivers
//
// The user's Compose builds and starts the services, from a file that it gets on its standard input.
package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"github.com/unibus/unibus/sut/spelling"
)

const maxFileBytes = 4 << 20

// Source is a project as its files describe it. The environment of its services is resolved.
type Source struct {
	*types.Project
	EnvFiles []string // that were read
	Missing  []string // env_files that active services require
}

// Read takes files as 'docker compose -f' does, and a folder as 'docker compose' does in it. Without
// profiles it takes COMPOSE_PROFILES. text replaces the content of the first file, unless it is nil.
func Read(ctx context.Context, paths, profiles []string, text []byte) (*Source, error) {
	logrus.SetOutput(io.Discard) // compose-go warns there
	if len(paths) == 0 {
		return nil, errors.New("no file is named")
	}
	dir, s, env := paths[0], &Source{}, types.NewMapping(os.Environ())
	if !isDir(dir) {
		dir = filepath.Dir(dir)
	}
	if dotEnv := filepath.Join(dir, ".env"); isFile(dotEnv) {
		values, err := s.readEnv(types.EnvFile{Path: dotEnv}, env)
		if err != nil {
			return nil, err
		}
		env.Merge(values)
	}
	if isDir(paths[0]) {
		paths = append(usualFiles(dir, env), paths[1:]...)
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s has no compose.yaml", dir)
	}
	if len(profiles) == 0 {
		profiles = strings.Split(env["COMPOSE_PROFILES"], ",")
	}
	details, err := readFiles(paths, text, env)
	if err != nil {
		return nil, err
	}
	s.Project, err = loader.LoadWithContext(ctx, details, func(o *loader.Options) {
		name := env["COMPOSE_PROJECT_NAME"]
		o.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(details.WorkingDir)), "default"), name != "")
		o.Profiles, o.SkipConsistencyCheck, o.SkipResolveEnvironment = profiles, true, true
		o.ResourceLoaders = append(o.ResourceLoaders, &oversized{[]string{details.WorkingDir}, env})
	})
	if err != nil {
		return nil, err
	}
	s.ComposeFiles = paths
	return s, s.resolveEnvironments()
}

func readFiles(paths []string, first []byte, env types.Mapping) (details types.ConfigDetails, err error) {
	for i, path := range paths {
		text := first
		if i > 0 || text == nil {
			if text, err = spelling.ReadFile(path, maxFileBytes); err != nil {
				return details, err
			}
		}
		if err := new(spelling.Expansion).Add(string(text), env); err != nil {
			return details, fmt.Errorf("%s: %w", path, err)
		}
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: path, Content: text})
	}
	details.Environment = env
	details.WorkingDir, err = filepath.Abs(filepath.Dir(paths[0]))
	return details, err
}

// usualFiles are those of COMPOSE_FILE, or else the default file and its override.
func usualFiles(dir string, env types.Mapping) (paths []string) {
	if list := env["COMPOSE_FILE"]; list != "" {
		for name := range strings.SplitSeq(list, cmp.Or(env["COMPOSE_PATH_SEPARATOR"], string(os.PathListSeparator))) {
			paths = append(paths, resolve(dir, name))
		}
		return paths
	}
	for _, names := range [][]string{cli.DefaultFileNames, cli.DefaultOverrideFileNames} {
		if i := slices.IndexFunc(names, func(name string) bool { return isFile(resolve(dir, name)) }); i >= 0 {
			paths = append(paths, resolve(dir, names[i]))
		}
	}
	return paths
}

func (s *Source) resolveEnvironments() error {
	for _, name := range s.ServiceNames() {
		service, env := s.Services[name], types.Mapping{}
		for _, file := range service.EnvFiles {
			values, err := s.readEnv(file, s.Environment.Clone().Merge(env))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			if err != nil && bool(file.Required) && !slices.Contains(s.Missing, file.Path) {
				s.Missing = append(s.Missing, file.Path)
			}
			maps.Copy(env, values)
		}
		maps.Copy(env, service.Environment.Resolve(s.Environment.Resolve).ToMapping())
		service.Environment, service.EnvFiles = env.ToMappingWithEquals(), nil
		s.Services[name] = service
	}
	return nil
}

func (s *Source) readEnv(file types.EnvFile, outer types.Mapping) (types.Mapping, error) {
	text, err := spelling.ReadEnvFile(file.Path, outer)
	if err != nil {
		return nil, err
	}
	if file.Format == "raw" {
		return rawValues(string(text)), nil
	}
	values, err := dotenv.UnmarshalBytesWithLookup(text, outer.Resolve)
	if err != nil { // it quotes the line, which may be secret
		return nil, fmt.Errorf("%s has a line that is not NAME=value", file.Path)
	}
	s.EnvFiles = append(s.EnvFiles, file.Path)
	return values, nil
}

func rawValues(text string) types.Mapping {
	values := types.Mapping{}
	for line := range strings.SplitSeq(text, "\n") {
		if name, value, ok := strings.Cut(strings.TrimLeft(line, " \t"), "="); ok && !strings.HasPrefix(name, "#") {
			values[name] = value
		}
	}
	return values
}

func resolve(dir, name string) string {
	if filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(dir, name)
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// oversized is a loader for 'include' and 'extends'. It accepts the files that are too large, or whose
// .env is, to refuse them: compose-go reads without limits.
type oversized struct {
	dirs []string // of the files so far; compose-go does not say which of them has named the next
	env  types.Mapping
}

func (o *oversized) Accept(name string) bool                             { return o.check(name) != nil }
func (o *oversized) Load(_ context.Context, name string) (string, error) { return "", o.check(name) }
func (o *oversized) Dir(string) string                                   { return o.dirs[0] }

func (o *oversized) check(name string) error {
	for _, dir := range o.dirs {
		file := resolve(dir, name)
		if info, err := os.Stat(file); err != nil || info.IsDir() {
			continue
		}
		if _, err := spelling.ReadFile(file, maxFileBytes); err != nil {
			return err
		}
		beside := filepath.Dir(file)
		if dotEnv := filepath.Join(beside, ".env"); isFile(dotEnv) {
			if _, err := spelling.ReadEnvFile(dotEnv, o.env); err != nil {
				return err
			}
		}
		if !slices.Contains(o.dirs, beside) {
			o.dirs = append(o.dirs, beside)
		}
	}
	return nil
}
