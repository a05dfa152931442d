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
	"crypto/sha256"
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

// Source is a project as its files describe it. The environment of its services is resolved.
type Source struct {
	*types.Project
	EnvFiles []string // that were read, and can be read again
	Missing  []string // env_files and label_files that active services require
	Files    []string // all Compose files, with those of 'include' and 'extends'
	DotEnv   string   // the path of .env, which may be missing
	Unset    []string // variables without a value or a default

	NeedsValues bool     // only [Preview] can read it
	StoodIn     []string // the variables for which that has made up a value

	request
	empty    []string                 // Unset, and those that are set to nothing
	required []string                 // of Unset, those that have failed a ${NAME:?}
	own      map[string]types.Mapping // the key 'environment' of each service
}

// OwnEnvironment returns the variables of a service without those of its env_file.
func (s *Source) OwnEnvironment(service string) types.Mapping { return s.own[service] }

// request is what to read.
type request struct {
	paths, profiles, without []string
	text                     []byte
	assumptions
}

// Read takes files as 'docker compose -f' does, and a folder as 'docker compose' does in it. Without
// profiles it takes COMPOSE_PROFILES. text replaces the content of the first file, unless it is nil.
// The files of the services in without are not read.
func Read(ctx context.Context, paths, profiles []string, text []byte, without ...string) (*Source, error) {
	s, err := request{paths: paths, profiles: profiles, text: text, without: without}.read(ctx)
	return s.orError(err)
}

// read also returns a source with an error. That one only tells of the variables.
func (r request) read(ctx context.Context) (*Source, error) {
	s, paths, profiles := &Source{request: r, own: map[string]types.Mapping{}}, r.paths, r.profiles
	logrus.SetOutput(io.Discard) // compose-go warns there
	if len(paths) == 0 {
		return s, errors.New("no file is named")
	}
	dir, env := paths[0], types.NewMapping(os.Environ())
	if !isDir(dir) {
		dir = filepath.Dir(dir)
	}
	s.DotEnv, _ = filepath.Abs(filepath.Join(dir, ".env")) // readFiles reports that
	if hasContent(s.DotEnv) {
		values, err := readEnv(ctx, types.EnvFile{Path: s.DotEnv}, env)
		if err != nil {
			return s, err
		}
		env.Merge(values)
		if isFile(s.DotEnv) {
			s.EnvFiles = append(s.EnvFiles, s.DotEnv)
		}
	}
	if isDir(paths[0]) {
		paths = append(usualFiles(dir, env), paths[1:]...)
	}
	if len(paths) == 0 {
		return s, fmt.Errorf("%s has no compose.yaml", dir)
	}
	if len(profiles) == 0 {
		profiles = strings.Split(env["COMPOSE_PROFILES"], ",")
	}
	details, err := readFiles(ctx, paths, r.text, env.Clone().Merge(r.values))
	details.Environment = env
	if err != nil {
		return s, err
	}
	if s.Project, err = s.load(ctx, details, profiles); err != nil {
		return s, err
	}
	s.ComposeFiles = paths
	return s, s.resolveServices(ctx, r.without)
}

func (s *Source) load(ctx context.Context, details types.ConfigDetails, profiles []string) (*types.Project, error) {
	name := details.Environment["COMPOSE_PROJECT_NAME"]
	options := func(o *loader.Options) {
		o.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(details.WorkingDir)), "default"), name != "")
		o.Profiles, o.SkipConsistencyCheck, o.SkipResolveEnvironment, o.SkipResolveLabels = profiles, true, true, true
	}
	// This only sets COMPOSE_PROJECT_NAME, which the name of a file may have.
	_, _ = loader.LoadModelWithContext(ctx, details, options, func(o *loader.Options) {
		o.SkipInclude, o.SkipExtends, o.ResolvePaths = true, true, false
	})
	seen := visits{ended: map[[sha256.Size]byte]bool{}}
	top := scope{dir: details.WorkingDir, base: details.WorkingDir, env: details.Environment.Clone().Merge(s.values)}
	for _, file := range details.ConfigFiles {
		s.Files = append(s.Files, file.Filename)
		if err := seen.follow(ctx, file.Content, top); err != nil {
			return nil, err
		}
	}
	s.Files = append(s.Files, seen.files...)
	return loader.LoadWithContext(ctx, details, options, s.interpolate)
}

func readFiles(ctx context.Context, paths []string, first []byte,
	env types.Mapping) (details types.ConfigDetails, err error) {
	for _, path := range paths {
		text, err := readFile(ctx, path, first, env)
		if err != nil {
			return details, err
		}
		first = nil
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: path, Content: text})
	}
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

func (s *Source) resolveServices(ctx context.Context, without []string) error {
	for _, name := range s.ServiceNames() {
		if slices.Contains(without, name) {
			continue
		}
		service := s.Services[name]
		s.own[name] = service.Environment.Resolve(s.passedOn).ToMapping()
		err := s.resolveFiles(ctx, &service.ContainerSpec)
		for _, hook := range service.PreStart { // only for the limits: the user's Compose reads their files
			err = cmp.Or(err, s.resolveFiles(ctx, &hook.ContainerSpec))
		}
		if err != nil {
			return err
		}
		s.Services[name] = service
	}
	return nil
}

// resolveFiles adds the content of env_file and label_file to the environment and the labels.
func (s *Source) resolveFiles(ctx context.Context, c *types.ContainerSpec) error {
	env, err := s.readValues(ctx, c.EnvFiles, s.Environment)
	if err != nil {
		return err
	}
	for _, file := range c.EnvFiles {
		if isFile(file.Path) && file.Format != "raw" {
			s.EnvFiles = append(s.EnvFiles, file.Path)
		}
	}
	labels, err := s.readValues(ctx, labelFiles(*c), nil)
	if err != nil {
		return err
	}
	maps.Copy(env, c.Environment.Resolve(s.Environment.Resolve).ToMapping())
	maps.Copy(labels, c.Labels)
	c.Environment, c.Labels = env.ToMappingWithEquals(), types.Labels(labels)
	return nil
}

func labelFiles(c types.ContainerSpec) (files []types.EnvFile) {
	for _, path := range c.LabelFiles {
		files = append(files, types.EnvFile{Path: path, Required: true})
	}
	return files
}

func (s *Source) readValues(ctx context.Context, files []types.EnvFile, outer types.Mapping) (types.Mapping, error) {
	all := types.Mapping{}
	for _, file := range files {
		values, err := readEnv(ctx, file, outer.Clone().Merge(all))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if err != nil && bool(file.Required) && !slices.Contains(s.Missing, file.Path) {
			s.Missing = append(s.Missing, file.Path)
		}
		if err != nil && s.samples {
			values = s.sampleValues(ctx, file.Path)
		}
		maps.Copy(all, values)
	}
	return all, nil
}

func readEnv(ctx context.Context, file types.EnvFile, outer types.Mapping) (types.Mapping, error) {
	text, err := inTime(ctx, file.Path, func() ([]byte, error) { return spelling.ReadEnvFile(file.Path, outer) })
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

func relative(dir, path string) string {
	if rel, err := filepath.Rel(dir, path); err == nil {
		return rel
	}
	return path
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
