package discover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file lets 'chaos init' derive an experiment from the user's Compose files. It loads the files as a project,
// separates the nats-server services from the rest, and adds the servers and their clients to the Draft, which is the
// experiment being written. "A run" is a later 'chaos run' of that experiment.

// service is a Compose service, combined with what is known about its image.
type service struct {
	container
	spec types.ServiceConfig
	// hosts lists the names and addresses by which other services reach this one. Some may be empty.
	hosts []string
	// fromImage describes the image before the Compose settings are applied.
	fromImage serviceImage

	protocols  []protocol       // the protocols for which the service has a server's address
	likelihood clientLikelihood // how likely the service is to be a NATS client
	// untestedServers is set only for a server or client outside the tested cluster. It lists the servers that the
	// service connects to, and includes the service itself if it is a server.
	untestedServers []string
}

// projectReader loads projects. Its caches are shared by all the projects that it loads.
type projectReader struct {
	codeIndex codeIndex
	images    *imageCache
}

// composeSource is the part of a run's Compose reader that this package uses. Sharing that code keeps the draft
// consistent with what a run expects and refuses.
type composeSource interface {
	// Uses reports whether the Compose files suggest that the service connects to the server.
	Uses(service, server string) bool
	// OwnEnvironment returns the service's variables without those from env files.
	OwnEnvironment(service string) types.Mapping
	// WithReferences loads the project again, with ${NAME} left in place of the variables that have no value yet.
	WithReferences(context.Context) (*types.Project, error)
	// Assumed returns the value that stands in for a variable, and whether the variable has no real value.
	Assumed(name string) (value string, ok bool)
	// Sample returns the template for a missing env file, or "".
	Sample(file string) string
	// Advice tells the user how to supply the named variables in an env file.
	Advice(file string, names []string) string
	// Restart returns the service's restart policy in the experiment's terms.
	Restart(types.ServiceConfig) string
	// HostRisk says how the service could act on the host, or returns "".
	HostRisk(service string) string
	// Override returns a Compose file that removes the settings that a run refuses, and describes the changes.
	Override(services, servers []string) (file string, mayBreak, harmless []string)
}

// project is a loaded set of Compose files with one choice of active profiles.
type project struct {
	*types.Project
	doc             document // the file that the search started from
	paths, profiles []string // as for 'docker compose -f' and '--profile'; a path may also be a directory
	files           []string // all Compose files, including those from 'include' and 'extends'
	source          composeSource
	projectReader

	servers, otherServices []service // the services that run nats-server, and the rest
	guessedClients         []string  // services whose prebuilt image is guessed to be the application

	dotEnv          string   // path of the project's .env file, which may not exist
	envFiles        []string // the env files that were read
	missingEnvFiles []string // the required env files that do not exist
	unsetVars       []string // variables with neither a value nor a default
	placeholderVars []string // variables that needed a placeholder value for the project to load
	needsValues     bool     // Compose cannot load the project until the user supplies values
}

// readProject loads the Compose files at paths with the given profiles, and classifies the services.
func (r projectReader) readProject(ctx context.Context, doc document, paths, profiles []string) (*project, error) {
	var text []byte
	if doc.path == standardInput {
		text = doc.text
	}
	source, err := runner.ReadCompose(ctx, paths, profiles, text)
	if err != nil {
		return nil, err
	}
	p := &project{
		Project: source.Project, doc: doc, paths: paths, files: source.Files, source: source, projectReader: r,
		dotEnv: source.DotEnv, envFiles: source.EnvFiles, missingEnvFiles: source.Missing,
		unsetVars: source.Unset, placeholderVars: source.PlaceholderVars, needsValues: source.NeedsValues,
	}
	p.profiles = slices.DeleteFunc(slices.Clone(p.Profiles), func(name string) bool { return name == "" })
	for _, name := range p.ServiceNames() {
		image, err := r.images.imageOf(ctx, p.Project, p.Services[name])
		if err != nil {
			return nil, err
		}
		switch s := newService(p.Project, p.Services[name], image); {
		case s.spec.GetScale() == 0: // Compose starts no container for it
		case s.isServer():
			p.servers = append(p.servers, s)
		default:
			p.otherServices = append(p.otherServices, s)
		}
	}
	if len(p.servers) == 0 {
		// The server may be in an image that cannot be read. Asking the user is better than testing default servers.
		p.otherServices = slices.DeleteFunc(p.otherServices, func(s service) bool {
			mayBeServer := s.imageErr != nil && s.resemblesServer()
			if mayBeServer {
				p.servers = append(p.servers, s)
			}
			return mayBeServer
		})
	}
	for i, s := range p.otherServices {
		p.otherServices[i].protocols = p.protocolsOf(s)
	}
	for i, s := range p.otherServices {
		// This needs the protocols, which the previous loop has set.
		p.otherServices[i].likelihood = p.likelihoodOf(s)
	}
	return p, nil
}

// addProject adds the chosen project's servers and application to the draft.
func (d *Draft) addProject(ctx context.Context, p *project) error {
	// A variable without a value was loaded as a stand-in or as empty. The experiment must refer to the variable
	// instead, so the servers' commands and environments are taken from a second load that keeps ${NAME}.
	withRefs, err := p.source.WithReferences(ctx)
	if err != nil {
		return err
	}
	for _, file := range p.envFiles {
		text, _ := spelling.ReadFile(file, maxFileBytes) // the Compose reader has already read this file
		d.secrets.addUserEnvFile(file, text)
	}
	d.noteProtocols(p)
	if len(p.DisabledServices) > 0 {
		d.note(LeftOut, "%s: their profiles are not active", listNames(p.DisabledServiceNames()))
	}
	var servers []*server
	serviceOf := map[*server]service{}
	for _, s := range p.servers {
		p.restoreReferences(&s, withRefs.Services[s.name])
		for range min(s.spec.GetScale(), maxReplicas) {
			found := d.serverIn(s.container, s.hosts...)
			servers = append(servers, found)
			serviceOf[found] = s
		}
	}
	// Only the main cluster, and the leaf nodes and gateways linked to it, are tested. The main cluster is the
	// largest; the order by client count breaks ties.
	clusters := p.sortByClientCount(groupSites(servers, joinedByRoutes))
	notePrefix := strings.Join(p.ComposeFiles, ", ") + ": "
	unlinked := d.addLinkedSites(notePrefix, clusters)
	for _, s := range d.servers() {
		d.referToUnsetVars(p, s, serviceOf[s])
		d.checkStore(p.Project, serviceOf[s], s)
	}
	d.noteJetStreamOff()
	p.separateUntested(d.servers(), unlinked)
	if d.App == "" { // the user has not named the application with --app
		d.addApplications(p)
	}
	d.restarts = p.clientPolicies()
	d.noteUntested(p, unlinked)
	d.noteMissingVariables(p)
	return nil
}

// newService applies a service's Compose settings on top of its image. As in Docker, overriding the entrypoint
// also discards the image's command.
func newService(p *types.Project, spec types.ServiceConfig, image serviceImage) service {
	s := service{spec: spec, fromImage: image, hosts: []string{spec.Name, spec.ContainerName, spec.Hostname}}
	if spec.Entrypoint != nil {
		image.Entrypoint = spec.Entrypoint
		image.Command = nil
	}
	if spec.Command != nil {
		image.Command = spec.Command
	}
	s.container = container{
		name: spec.Name, image: image.name, workdir: cmp.Or(spec.WorkingDir, image.WorkingDir),
		command: slices.Concat(image.Entrypoint, image.Command), env: map[string]string{}, mounts: mountsOf(p, spec),
		files: image.files, imageEnv: image.Env, imageErr: image.err,
	}
	maps.Copy(s.env, image.Env)
	maps.Copy(s.env, spec.Environment.ToMapping())
	for _, network := range spec.Networks {
		if network != nil {
			s.hosts = append(append(s.hosts, network.Aliases...), network.Ipv4Address)
		}
	}
	return s
}

// mountsOf returns a service's volumes, configs and secrets. Shorter targets come first, so that a nested
// mount takes precedence over its parent.
func mountsOf(p *types.Project, spec types.ServiceConfig) (mounts []mount) {
	for _, v := range spec.Volumes {
		if v.Type == types.VolumeTypeBind {
			mounts = append(mounts, mount{target: v.Target, source: v.Source})
		} else if v.Source != "" { // an anonymous volume starts with the image's files
			mounts = append(mounts, mount{target: v.Target, opaque: true})
		}
	}
	if len(spec.VolumesFrom) > 0 { // those volumes may be anywhere
		mounts = append(mounts, mount{target: "/", opaque: true})
	}
	add := func(dir string, ref types.FileReferenceConfig, file types.FileObjectConfig) {
		mounts = append(mounts, mount{
			target:  container{workdir: dir}.abs(cmp.Or(ref.Target, ref.Source)),
			source:  file.File,
			content: cmp.Or(file.Content, p.Environment[file.Environment]),
			opaque:  bool(file.External),
		})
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
