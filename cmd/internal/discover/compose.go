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

// service is a Compose service, combined with what its Dockerfile says about the image.
type service struct {
	container
	spec types.ServiceConfig
	// hosts lists the names and addresses by which other services reach this one. Some may be empty.
	hosts []string

	protocols []protocol // the protocols for which the service has a server's address
	role      role
	// untested is set for a service outside the tested cluster. For a client, it lists the servers that the
	// client uses. For a server, it lists the members of the server's site.
	untested []string
	buildInputs
}

// composeSource is the part of a run's Compose reader that this package uses. Sharing that code keeps the draft
// consistent with what a run expects and refuses.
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

// project is a loaded set of Compose files with one choice of active profiles.
type project struct {
	*types.Project
	doc             document
	paths, profiles []string
	// envFiles lists the env files that were read, and missing the required ones that do not exist.
	envFiles, missing []string
	servers, others   []service
	guessed           []string // services whose prebuilt image is guessed to be the application
	source            composeSource
	code              codeIndex
	files             []string // all Compose files, including those from 'include' and 'extends'

	// dotEnv is the path of the project's .env file, which may not exist.
	dotEnv string
	// unset lists the variables with neither a value nor a default. madeUp lists the required variables for
	// which the reader had to invent a value.
	unset, madeUp []string
	needsValues   bool // Compose cannot load the project until the user supplies values
}

// readProject loads the Compose files at paths with the given profiles, and classifies the services. doc is the
// file that the search started from.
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
		madeUp: source.StoodIn, needsValues: source.NeedsValues}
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

// addProject adds the chosen project's servers and application to the draft.
func (d *Draft) addProject(ctx context.Context, p *project) error {
	written, err := p.source.WithReferences(ctx)
	if err != nil {
		return err
	}
	for _, file := range p.envFiles {
		text, _ := spelling.ReadFile(file, maxFileBytes) // the Compose reader has already read this file
		d.secrets.offer(file, text)
	}
	d.noteProtocols(p)
	if len(p.DisabledServices) > 0 {
		d.note(LeftOut, "%s: their profiles are not active", listNames(p.DisabledServiceNames()))
	}
	var servers []*server
	services := map[*server]service{}
	for _, s := range p.servers {
		if err := p.restoreReferences(&s, written.Services[s.name]); err != nil {
			return err
		}
		for range min(s.spec.GetScale(), maxReplicas) {
			found := d.serverIn(s.container, s.hosts...)
			servers, services[found] = append(servers, found), s
		}
	}
	unlinked := d.adoptLinked(strings.Join(p.ComposeFiles, ", ")+": ",
		p.sortByClientCount(groupSites(servers, joinedByRoutes)))
	for _, s := range d.servers() {
		d.referToAwaited(p, s, services[s])
		d.checkStore(p.Project, services[s], s)
	}
	p.separateUntested(d.servers(), unlinked)
	if d.App == "" {
		d.addApplications(p)
	}
	d.restarts = p.clientPolicies()
	d.noteUntested(p, unlinked)
	d.awaitVariables(p)
	return nil
}

// newService applies a service's Compose settings on top of its image. As in Docker, overriding the entrypoint
// also discards the image's command.
func newService(p *types.Project, spec types.ServiceConfig, image stage) service {
	if spec.Entrypoint != nil {
		image.entrypoint, image.command = spec.Entrypoint, nil
	}
	if spec.Command != nil {
		image.command = spec.Command
	}
	s := service{container: image.container, spec: spec, hosts: []string{spec.Name, spec.ContainerName, spec.Hostname}}
	s.name, s.buildInputs, s.workdir = spec.Name, image.buildInputs, cmp.Or(spec.WorkingDir, s.workdir)
	s.command, s.mounts = slices.Concat(image.entrypoint, image.command), append(s.mounts, mountsOf(p, spec)...)
	maps.Copy(s.env, spec.Environment.ToMapping())
	for _, network := range spec.Networks {
		if network != nil {
			s.hosts = append(append(s.hosts, network.Aliases...), network.Ipv4Address)
		}
	}
	return s
}

// mountsOf returns a service's bind mounts, configs and secrets. Shorter targets come first, so that a nested
// mount takes precedence over its parent.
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
