// Package compose runs an isolated copy of a user's Docker Compose project, in which the NATS services are replaced
// by the cluster under test.
//
// [Read] loads the Compose files into a [Source]. [Source.ForTest] rejects anything that could touch the user's own
// data, and returns a [Project]. [Project.Build] builds its images, and [Project.Create] creates one copy of it,
// called a stack. The user's own Compose command does the building and starting, from a rewritten Compose file that
// it reads on standard input.
//
// By default the stack's networks have no route to the host. Connections cross that boundary through relays:
// containers that multiplex connections over their standard input and output. One relay takes the place of each NATS
// service, and leads to the tap, the proxy that records the application's traffic. Another relay, the gateway, lets
// the harness connect to the services.
//
//	service ──> relay, named like the NATS service ══ stdio ══> tap ──> node
//	service <── gateway, on all networks           <═ stdio ═══ harness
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

	"github.com/unibus/unibus/sut/base/spelling"
)

// Source is a Compose project as its files describe it. The env_file and label_file of each service are already merged
// into its environment and labels.
type Source struct {
	*types.Project
	EnvFiles []string // env files that were read and are regular files; raw ones are omitted
	Missing  []string // env_files and label_files that active services require, but that do not exist
	Files    []string // all Compose files, including those reached through 'include' and 'extends'
	DotEnv   string   // the path of .env, which may be missing
	Unset    []string // variables without a value or a default

	NeedsValues     bool     // [Read] would fail, and [Preview] succeeded only by assuming values
	PlaceholderVars []string // the variables for which [Preview] used a placeholder value

	request
	emptyVariables  []string                 // the variables in Unset, and those that are set to ""
	missingRequired []string                 // the variables in Unset that made a ${NAME:?} fail
	ownEnv          map[string]types.Mapping // by service: its 'environment' key, without its env_file
}

// OwnEnvironment returns the variables in a service's 'environment' key, without the variables from its env_file.
func (s *Source) OwnEnvironment(service string) types.Mapping { return s.ownEnv[service] }

// request holds the arguments of [Read] or [Preview].
type request struct {
	paths, profiles, without []string
	text                     []byte
	assumptions
}

// Read loads a Compose project. paths are Compose files, as for 'docker compose -f'. The first path may instead be a
// directory, in which the files are found as 'docker compose' finds them.
//
// If profiles is empty, COMPOSE_PROFILES applies. If text is not nil, it replaces the content of the first file. The
// env and label files of the services named in without are not read.
func Read(ctx context.Context, paths, profiles []string, text []byte, without ...string) (*Source, error) {
	s, err := request{paths: paths, profiles: profiles, text: text, without: without}.read(ctx)
	return s.withAdvice(err)
}

// read loads the project. It returns a Source even with an error, so that the caller can see which variables lacked a
// value.
func (r request) read(ctx context.Context) (*Source, error) {
	s := &Source{request: r, ownEnv: map[string]types.Mapping{}}
	paths, profiles := r.paths, r.profiles
	logrus.SetOutput(io.Discard) // compose-go logs its warnings through logrus
	if len(paths) == 0 {
		return s, errors.New("no Compose file was given")
	}
	env := types.NewMapping(os.Environ())
	dir := paths[0]
	if !isDir(dir) {
		dir = filepath.Dir(dir)
	}
	s.DotEnv, _ = filepath.Abs(filepath.Join(dir, ".env")) // readFiles reports the same error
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
		paths = append(defaultFiles(dir, env), paths[1:]...)
	}
	if len(paths) == 0 {
		return s, fmt.Errorf("%s has no compose.yaml", dir)
	}
	if len(profiles) == 0 {
		profiles = strings.Split(env["COMPOSE_PROFILES"], ",")
	}
	details, err := readFiles(ctx, paths, r.text, env.Clone().Merge(r.assumedValues))
	details.Environment = env // without the assumed values, which s.interpolate substitutes
	if err != nil {
		return s, err
	}
	if s.Project, err = s.load(ctx, details, profiles); err != nil {
		return s, err
	}
	s.ComposeFiles = paths
	return s, s.resolveServices(ctx, r.without)
}

// load parses the project with compose-go, after checking the files that it includes or extends (see limits.go).
func (s *Source) load(ctx context.Context, details types.ConfigDetails, profiles []string) (*types.Project, error) {
	name := details.Environment["COMPOSE_PROJECT_NAME"]
	options := func(o *loader.Options) {
		o.SetProjectName(cmp.Or(name, loader.NormalizeProjectName(filepath.Base(details.WorkingDir)), "default"), name != "")
		o.Profiles = profiles
		o.SkipConsistencyCheck = true
		// resolveServices merges env and label files instead. It tolerates missing files, and limits their size.
		o.SkipResolveEnvironment = true
		o.SkipResolveLabels = true
	}
	// This first pass is only for its side effect: it sets COMPOSE_PROJECT_NAME in details.Environment. The name of an
	// included file may use that variable.
	_, _ = loader.LoadModelWithContext(ctx, details, options, func(o *loader.Options) {
		o.SkipInclude, o.SkipExtends = true, true
		o.ResolvePaths = false
	})
	checker := fileChecker{finished: map[[sha256.Size]byte]bool{}}
	env := details.Environment.Clone().Merge(s.assumedValues)
	top := scope{dir: details.WorkingDir, base: details.WorkingDir, env: env}
	for _, file := range details.ConfigFiles {
		s.Files = append(s.Files, file.Filename)
		if err := checker.visitReferences(ctx, file.Content, top); err != nil {
			return nil, err
		}
	}
	s.Files = append(s.Files, checker.files...)
	return loader.LoadWithContext(ctx, details, options, s.interpolate)
}

// readFiles reads the top-level Compose files. If first is not nil, it replaces the content of the first file.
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

// defaultFiles returns the files that 'docker compose' would use in dir: the files in COMPOSE_FILE, or else the
// default file and its override file.
func defaultFiles(dir string, env types.Mapping) (paths []string) {
	if list := env["COMPOSE_FILE"]; list != "" {
		for name := range strings.SplitSeq(list, cmp.Or(env["COMPOSE_PATH_SEPARATOR"], string(os.PathListSeparator))) {
			paths = append(paths, resolvePath(dir, name))
		}
		return paths
	}
	for _, names := range [][]string{cli.DefaultFileNames, cli.DefaultOverrideFileNames} {
		if i := slices.IndexFunc(names, func(name string) bool { return isFile(resolvePath(dir, name)) }); i >= 0 {
			paths = append(paths, resolvePath(dir, names[i]))
		}
	}
	return paths
}

// resolveServices merges the env and label files into each service that is not named in without.
func (s *Source) resolveServices(ctx context.Context, without []string) error {
	for _, name := range s.ServiceNames() {
		if slices.Contains(without, name) {
			continue
		}
		service := s.Services[name]
		s.ownEnv[name] = service.Environment.Resolve(s.inheritedValue).ToMapping()
		if err := s.resolveFiles(ctx, &service.ContainerSpec); err != nil {
			return err
		}
		// The user's Compose reads the files of a hook itself. They are read here only to enforce the size limits.
		for _, hook := range service.PreStart {
			if err := s.resolveFiles(ctx, &hook.ContainerSpec); err != nil {
				return err
			}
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

// readValues reads and merges env files, in which later files take precedence. The files may refer to the variables in
// outer. A required file that is missing is not an error, but is added to s.Missing.
func (s *Source) readValues(ctx context.Context, files []types.EnvFile, outer types.Mapping) (types.Mapping, error) {
	merged := types.Mapping{}
	for _, file := range files {
		values, err := readEnv(ctx, file, outer.Clone().Merge(merged))
		if errors.Is(err, fs.ErrNotExist) {
			if bool(file.Required) && !slices.Contains(s.Missing, file.Path) {
				s.Missing = append(s.Missing, file.Path)
			}
			if s.useSamples { // set by Preview: read a file such as .env.example instead
				values = s.sampleValues(ctx, file.Path)
			}
		} else if err != nil {
			return nil, err
		}
		maps.Copy(merged, values)
	}
	return merged, nil
}

// readEnv parses one env file, which may refer to the variables in outer.
func readEnv(ctx context.Context, file types.EnvFile, outer types.Mapping) (types.Mapping, error) {
	text, err := readWithTimeout(ctx, file.Path, func() ([]byte, error) { return spelling.ReadEnvFile(file.Path, outer) })
	if err != nil {
		return nil, err
	}
	if file.Format == "raw" {
		return rawValues(string(text)), nil
	}
	values, err := dotenv.UnmarshalBytesWithLookup(text, outer.Resolve)
	if err != nil { // do not wrap err: it quotes the line, which may hold a secret
		return nil, fmt.Errorf("%s has a line that is not NAME=value", file.Path)
	}
	return values, nil
}

// rawValues parses an env file with 'format: raw', which has no quoting and no interpolation.
func rawValues(text string) types.Mapping {
	values := types.Mapping{}
	for line := range strings.SplitSeq(text, "\n") {
		if name, value, ok := strings.Cut(strings.TrimLeft(line, " \t"), "="); ok && !strings.HasPrefix(name, "#") {
			values[name] = value
		}
	}
	return values
}

func resolvePath(dir, name string) string {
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
