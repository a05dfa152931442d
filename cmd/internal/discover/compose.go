package discover

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/sut/spelling"
)

// service is a service of Compose, as its container would run.
type service struct {
	container
	spec     types.ServiceConfig
	hosts    []string
	volumes  []mount  // those of its mounts that are not in the image
	goBuilds []string // see [stage]
}

// addComposeFiles takes the first file that has a nats-server.
func (d *Draft) addComposeFiles(ctx context.Context, docs []document) error {
	var others []string
	for _, doc := range docs {
		name := filepath.Base(doc.path)
		hasNATS := bytes.Contains(bytes.ToLower(doc.text), []byte("nats"))
		isCompose := strings.Contains(name, "compose") || bytes.Contains(doc.text, []byte("image:"))
		switch {
		case slices.Contains(cli.DefaultOverrideFileNames, name) && len(docs) > 1:
		case len(d.sites) > 0 && hasNATS && isCompose:
			others = append(others, doc.path)
		case len(d.sites) == 0 && (hasNATS && isCompose || slices.Contains(cli.DefaultFileNames, name) || len(docs) == 1):
			err := d.addCompose(ctx, doc)
			if err != nil && hasNATS && strings.Contains(name, "compose") {
				return fmt.Errorf("read %s: %w; correct it, or name another source with --from", doc.path, err)
			} else if err != nil {
				d.note(LeftOut, "%s: %v", doc.path, err)
			}
		}
	}
	d.passOver(others...)
	return nil
}

func (d *Draft) addCompose(ctx context.Context, doc document) error {
	project, err := d.loadCompose(ctx, doc)
	if err != nil {
		return err
	}
	services, err := d.services(project)
	if err != nil {
		return err
	}
	var servers []*server
	for _, s := range services {
		if strings.Contains(s.image, "nats-streaming") {
			d.note(LeftOut, "%s: NATS Streaming is another server than nats-server", s.name)
		}
		for i := 0; s.isServer() && i < min(s.spec.GetScale(), maxReplicas); i++ {
			found := d.serverIn(s.container, s.hosts...)
			d.checkStore(project, s, found)
			servers = append(servers, found)
		}
	}
	if len(servers) == 0 {
		d.note(NotFound, "a service with nats-server in %s", doc.path)
		return nil
	}
	d.adopt(doc.path+": ", group(servers, routed))
	d.addApps(slices.DeleteFunc(services, service.isServer))
	return nil
}

// loadCompose reads a file with its .env and its override, as 'docker compose' does.
func (d *Draft) loadCompose(ctx context.Context, doc document) (*types.Project, error) {
	logrus.SetOutput(io.Discard) // compose-go warns there
	dir, err := filepath.Abs(filepath.Dir(doc.path))
	if err != nil {
		return nil, err
	}
	env := types.NewMapping(os.Environ())
	dotEnv, err := d.readEnvFile(filepath.Join(dir, ".env"), env)
	if err != nil && isFile(filepath.Join(dir, ".env")) {
		return nil, err
	}
	details := types.ConfigDetails{WorkingDir: dir, Environment: env.Merge(dotEnv),
		ConfigFiles: []types.ConfigFile{{Filename: doc.path, Content: doc.text}}}
	for _, name := range cli.DefaultOverrideFileNames {
		if name = filepath.Join(dir, name); isFile(name) && slices.Contains(cli.DefaultFileNames, filepath.Base(doc.path)) {
			text, err := spelling.ReadFile(name, maxFileBytes)
			if err != nil {
				return nil, err
			}
			details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: name, Content: text})
			break
		}
	}
	for _, file := range details.ConfigFiles {
		if err := new(spelling.Expansion).Add(string(file.Content), env); err != nil {
			return nil, fmt.Errorf("%s: %w", file.Filename, err)
		}
	}
	d.noteUnset(doc, env)
	return loader.LoadWithContext(ctx, details, func(o *loader.Options) {
		o.SetProjectName("chaos", true)
		o.Profiles = strings.Split(env["COMPOSE_PROFILES"], ",")
		o.SkipConsistencyCheck, o.SkipResolveEnvironment = true, true
		o.ResourceLoaders = append(o.ResourceLoaders, &oversized{[]string{dir}, env})
	})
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
		file := container{workdir: dir}.abs(name)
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

// noteUnset names the variables that Compose replaces by nothing.
func (d *Draft) noteUnset(doc document, env types.Mapping) {
	var model map[string]any
	_ = yaml.Unmarshal(doc.text, &model) // the loader reports it
	variables := template.ExtractVariables(model, template.DefaultPattern)
	maps.DeleteFunc(variables, func(name string, v template.Variable) bool {
		_, set := env[name]
		return set || v.DefaultValue != ""
	})
	if len(variables) > 0 {
		d.note(NotFound, "values for %s in %s: they are empty", some(slices.Sorted(maps.Keys(variables))), doc.path)
	}
}

func (d *Draft) readEnvFile(path string, env types.Mapping) (map[string]string, error) {
	text, err := spelling.ReadEnvFile(path, env)
	if err != nil {
		return nil, err
	}
	values, err := dotenv.UnmarshalBytesWithLookup(text, env.Resolve)
	if err != nil { // it quotes the line, which may be secret
		return nil, fmt.Errorf("%s has a line that is not NAME=value", path)
	}
	d.secrets.offer(path, text)
	return values, nil
}

// services returns those that are active. If no server is, it returns those of all profiles.
func (d *Draft) services(p *types.Project) (all []service, err error) {
	for i, specs := range []types.Services{p.Services, p.DisabledServices} {
		names := slices.Sorted(maps.Keys(specs))
		if i > 0 && len(names) > 0 && slices.ContainsFunc(all, service.isServer) {
			d.note(LeftOut, "%s: COMPOSE_PROFILES does not have their profiles", some(names))
			break
		}
		for _, name := range names {
			image, err := imageOf(specs[name])
			if err != nil {
				return nil, err
			}
			s := newService(p, specs[name], image)
			if err := d.readEnvironment(&s, p.Environment); err != nil {
				return nil, err
			}
			all = append(all, s)
		}
	}
	return all, nil
}

func newService(p *types.Project, spec types.ServiceConfig, image stage) service {
	if spec.Entrypoint != nil {
		image.entrypoint, image.command = spec.Entrypoint, nil
	}
	if spec.Command != nil {
		image.command = spec.Command
	}
	s := service{container: image.container, spec: spec, volumes: mountsOf(p, spec), goBuilds: image.goBuilds,
		hosts: []string{spec.Name, spec.ContainerName, spec.Hostname}}
	s.name, s.workdir = spec.Name, cmp.Or(spec.WorkingDir, s.workdir)
	s.command, s.mounts = slices.Concat(image.entrypoint, image.command), append(s.mounts, s.volumes...)
	for _, network := range spec.Networks {
		if network != nil {
			s.hosts = append(append(s.hosts, network.Aliases...), network.Ipv4Address)
		}
	}
	return s
}

func mountsOf(p *types.Project, spec types.ServiceConfig) (mounts []mount) {
	for _, v := range spec.Volumes {
		if v.Type == types.VolumeTypeBind {
			mounts = append(mounts, mount{target: v.Target, source: v.Source})
		}
	}
	add := func(dir string, ref types.FileReferenceConfig, file types.FileObjectConfig) {
		if !file.External {
			mounts = append(mounts, mount{container{workdir: dir}.abs(cmp.Or(ref.Target, ref.Source)), file.File,
				cmp.Or(file.Content, p.Environment[file.Environment])})
		}
	}
	for _, ref := range spec.Configs {
		add("/", types.FileReferenceConfig(ref), types.FileObjectConfig(p.Configs[ref.Source]))
	}
	for _, ref := range spec.Secrets {
		add("/run/secrets", types.FileReferenceConfig(ref), types.FileObjectConfig(p.Secrets[ref.Source]))
	}
	slices.SortStableFunc(mounts, func(a, b mount) int { return len(a.target) - len(b.target) })
	return mounts
}

// readEnvironment goes on without an env_file that is missing, as in a fresh clone.
func (d *Draft) readEnvironment(s *service, outer types.Mapping) error {
	// The paths of an image mean nothing outside of it.
	maps.DeleteFunc(s.env, func(name, value string) bool {
		return !s.isServer() && (path.IsAbs(value) || strings.HasSuffix(name, "PATH"))
	})
	for _, file := range s.spec.EnvFiles {
		values, err := d.readEnvFile(file.Path, outer)
		if errors.Is(err, fs.ErrNotExist) {
			d.note(NotFound, "the env_file %s", file.Path)
		} else if err != nil {
			return err
		}
		maps.Copy(s.env, values)
	}
	maps.Copy(s.env, s.spec.Environment.Resolve(outer.Resolve).ToMapping())
	return nil
}
