package discover

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/spelling"
)

// maxProfiles are tried for each file.
const maxProfiles = 20

// service is a service of Compose, as its container would run.
type service struct {
	container
	spec  types.ServiceConfig
	hosts []string

	protocols []protocol // for which it has the address of a server
}

// composeSource is the code with which a run judges the files.
type composeSource interface {
	Uses(service, server string) bool
	HostRisk(service string) string
	Override(services, servers []string) (file string, open, settled []string)
}

// project is one way to start a Compose file.
type project struct {
	*types.Project
	doc               document
	paths, profiles   []string
	envFiles, missing []string
	servers, others   []service
	guessed           []string // ready images that may be the application
	source            composeSource
}

// What a project has, from the least to the most.
const (
	hasNothing = iota
	hasServer
	hasLikelyApplication
	hasApplication
)

func (p *project) has() int {
	switch {
	case p == nil || len(p.servers) == 0:
		return hasNothing
	case len(p.applications()) == 0:
		return hasServer
	case !slices.ContainsFunc(p.applications(), p.isSurelyApplication):
		return hasLikelyApplication
	}
	return hasApplication
}

// addComposeFiles takes the first of the files and profiles that have the most.
func (d *Draft) addComposeFiles(ctx context.Context, docs []document) error {
	var best *project
	var others []string
	for _, doc := range docs {
		name := filepath.Base(doc.path)
		hasNATS := bytes.Contains(bytes.ToLower(doc.text), []byte("nats")) &&
			(strings.Contains(name, "compose") || bytes.Contains(doc.text, []byte("image:")))
		if hasNATS {
			others = append(others, doc.path)
		}
		found := len(d.sites) > 0 || best.has() == hasApplication
		partOfBest := best != nil && slices.Contains(best.ComposeFiles, doc.path)
		promising := hasNATS || slices.Contains(cli.DefaultFileNames, name) || len(docs) == 1
		if found || partOfBest || !promising {
			continue
		}
		switch p, err := bestProject(ctx, doc, best); {
		case err != nil && best == nil && hasNATS && strings.Contains(name, "compose"):
			return fmt.Errorf("read %s: %w; correct it, or name another source with --from", doc.path, err)
		case err != nil:
			d.note(LeftOut, "%s: %v", doc.path, err)
		case p.has() > best.has():
			best = p
		case p.has() == hasNothing:
			d.note(NotFound, "a service with nats-server in %s", doc.path)
			others = slices.DeleteFunc(others, func(path string) bool { return path == doc.path })
		}
	}
	if best != nil {
		d.addProject(best)
		others = slices.DeleteFunc(others, func(path string) bool { return slices.Contains(best.ComposeFiles, path) })
	}
	d.passOver(others...)
	return nil
}

// bestProject tries a file alone, then on top of a project beside it, and then with its profiles.
func bestProject(ctx context.Context, doc document, base *project) (*project, error) {
	paths := []string{doc.path}
	if slices.Contains(cli.DefaultFileNames, filepath.Base(doc.path)) {
		paths = []string{filepath.Dir(doc.path)} // with its override, or COMPOSE_FILE
	}
	best, err := readProject(ctx, doc, paths, nil)
	if best.has() == hasNothing && base != nil && base.WorkingDir == filepath.Dir(doc.path) {
		best, err = readProject(ctx, doc, append(slices.Clip(base.ComposeFiles), doc.path), nil)
	}
	if err != nil {
		return nil, err
	}
	active, profiles := best.profiles, slices.Sorted(slices.Values(best.DisabledServices.GetProfiles()))
	for _, profile := range append(profiles[:min(len(profiles), maxProfiles)], "*") {
		if len(profiles) == 0 || best.has() == hasApplication {
			break
		}
		if p, _ := readProject(ctx, doc, best.paths, append(slices.Clip(active), profile)); p.has() > best.has() {
			best = p
		}
	}
	if has := best.has(); has == hasNothing || has == hasApplication {
		return best, nil
	}
	return best.withGuesses(ctx)
}

func readProject(ctx context.Context, doc document, paths, profiles []string) (*project, error) {
	var text []byte
	if doc.path == standardInput {
		text = doc.text
	}
	source, err := runner.ReadCompose(ctx, paths, profiles, text)
	if err != nil {
		return nil, err
	}
	p := &project{Project: source.Project, doc: doc, paths: paths, envFiles: source.EnvFiles, missing: source.Missing,
		source: source}
	p.profiles = slices.DeleteFunc(slices.Clone(p.Profiles), func(name string) bool { return name == "" })
	for _, name := range p.ServiceNames() {
		image, err := imageOf(p.Services[name])
		if err != nil {
			return nil, err
		}
		switch s := newService(p.Project, p.Services[name], image); {
		case s.spec.GetScale() == 0:
		case s.isServer():
			p.servers = append(p.servers, s)
		default:
			p.others = append(p.others, s)
		}
	}
	for i, s := range p.others {
		p.others[i].protocols = p.protocolsOf(s)
	}
	return p, nil
}

func (d *Draft) addProject(p *project) {
	for _, file := range p.envFiles {
		text, _ := spelling.ReadFile(file, maxFileBytes) // it was read before
		d.secrets.offer(file, text)
	}
	d.noteUnset(p.doc, p.Environment)
	d.noteProtocols(p)
	if len(p.missing) > 0 {
		d.note(NotFound, "files that services name: %s", some(p.missing))
	}
	if len(p.DisabledServices) > 0 {
		d.note(LeftOut, "%s: their profiles are not active", some(p.DisabledServiceNames()))
	}
	for _, s := range p.others {
		if strings.Contains(s.image, "nats-streaming") {
			d.note(LeftOut, "%s: NATS Streaming is another server than nats-server", s.name)
		}
	}
	var servers []*server
	for _, s := range p.servers {
		for range min(s.spec.GetScale(), maxReplicas) {
			found := d.serverIn(s.container, s.hosts...)
			d.checkStore(p.Project, s, found)
			servers = append(servers, found)
		}
	}
	d.adopt(strings.Join(p.ComposeFiles, ", ")+": ", group(servers, linked))
	if d.App == "" {
		d.addApplications(p)
	}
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

func newService(p *types.Project, spec types.ServiceConfig, image stage) service {
	if spec.Entrypoint != nil {
		image.entrypoint, image.command = spec.Entrypoint, nil
	}
	if spec.Command != nil {
		image.command = spec.Command
	}
	s := service{container: image.container, spec: spec, hosts: []string{spec.Name, spec.ContainerName, spec.Hostname}}
	s.name, s.workdir = spec.Name, cmp.Or(spec.WorkingDir, s.workdir)
	s.command, s.mounts = slices.Concat(image.entrypoint, image.command), append(s.mounts, mountsOf(p, spec)...)
	maps.Copy(s.env, spec.Environment.ToMapping())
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
