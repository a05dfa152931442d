package discover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/spelling"
)

// service is a service of Compose, as its container would run.
type service struct {
	container
	spec  types.ServiceConfig
	hosts []string

	protocols []protocol // for which it has the address of a server
	role      role
	apart     []string // the servers that it uses or forms a cluster with, if none of them is tested
	inputs
}

// composeSource is the code with which a run judges the files.
type composeSource interface {
	Uses(service, server string) bool
	OwnEnvironment(service string) types.Mapping
	WithReferences(context.Context) (*types.Project, error)
	Assumed(name string) (value string, ok bool)
	Sample(file string) string
	Advice(file string, names []string) string
	Restart(types.ServiceConfig) string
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
	code              codeIndex
	files             []string // with those of 'include' and 'extends'

	dotEnv         string
	unset, stoodIn []string // variables without a value; those that Compose insists on, and no sample has
	needsValues    bool     // Compose cannot read the project yet
}

func (x codeIndex) readProject(ctx context.Context, doc document, paths, profiles []string) (*project, error) {
	var text []byte
	if doc.path == standardInput {
		text = doc.text
	}
	source, err := runner.ReadCompose(ctx, paths, profiles, text)
	if err != nil {
		return nil, err
	}
	p := &project{Project: source.Project, doc: doc, paths: paths, envFiles: source.EnvFiles, missing: source.Missing,
		source: source, code: x, files: source.Files, dotEnv: source.DotEnv, unset: source.Unset,
		stoodIn: source.StoodIn, needsValues: source.NeedsValues}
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
	for i, s := range p.others {
		p.others[i].role = p.roleOf(s)
	}
	return p, nil
}

func (d *Draft) addProject(ctx context.Context, p *project) error {
	written, err := p.source.WithReferences(ctx)
	if err != nil {
		return err
	}
	for _, file := range p.envFiles {
		text, _ := spelling.ReadFile(file, maxFileBytes) // it was read before
		d.secrets.offer(file, text)
	}
	d.noteProtocols(p)
	if len(p.DisabledServices) > 0 {
		d.note(LeftOut, "%s: their profiles are not active", some(p.DisabledServiceNames()))
	}
	var servers []*server
	services := map[*server]service{}
	for _, s := range p.servers {
		if err := p.awaitValues(&s, written.Services[s.name]); err != nil {
			return err
		}
		for range min(s.spec.GetScale(), maxReplicas) {
			found := d.serverIn(s.container, s.hosts...)
			servers, services[found] = append(servers, found), s
		}
	}
	unlinked := d.adoptLinked(strings.Join(p.ComposeFiles, ", ")+": ", p.byClients(group(servers, linked)))
	for _, s := range d.servers() {
		d.referToAwaited(p, s, services[s])
		d.checkStore(p.Project, services[s], s)
	}
	p.setApart(d.servers(), unlinked)
	if d.App == "" {
		d.addApplications(p)
	}
	d.restarts = p.clientPolicies()
	d.noteApart(p, unlinked)
	d.awaitVariables(p)
	return nil
}

func newService(p *types.Project, spec types.ServiceConfig, image stage) service {
	if spec.Entrypoint != nil {
		image.entrypoint, image.command = spec.Entrypoint, nil
	}
	if spec.Command != nil {
		image.command = spec.Command
	}
	s := service{container: image.container, spec: spec, hosts: []string{spec.Name, spec.ContainerName, spec.Hostname}}
	s.name, s.inputs, s.workdir = spec.Name, image.inputs, cmp.Or(spec.WorkingDir, s.workdir)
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
