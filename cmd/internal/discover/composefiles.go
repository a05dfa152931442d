package discover

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

// 'chaos init' drafts an experiment from the user's repository. This file chooses the Compose files and profiles,
// together called a project, that start the NATS servers and their clients (the application).
//
// A repository often has several Compose files: a base, overlays, and alternatives for other environments. Each
// file is first loaded alone. A file with servers is then extended greedily with the profiles and files that
// add clients, and the first project with the highest completeness wins. For example, if compose.yaml has only
// NATS and compose.app.yaml adds a worker that connects to it, both files are chosen.

// Limits on the profiles and additional files that are tried for each file with servers.
const (
	maxProfiles = 20
	maxOverlays = 30
)

// Levels of a project's completeness, in ascending order.
const (
	hasNothing = iota
	hasServer
	hasLikelyApplication
	hasApplication
)

// completeness rates how much of a testable deployment p contains. p may be nil.
func (p *project) completeness() int {
	switch {
	case p == nil || len(p.servers) == 0:
		return hasNothing
	case len(p.applications()) == 0 || p.isFragment():
		return hasServer
	case !slices.ContainsFunc(p.applications(), service.isSurelyClient):
		return hasLikelyApplication
	}
	return hasApplication
}

// isFragment reports whether some service has no image, build or provider, which means that the project's files
// are overlays that need a base file.
func (p *project) isFragment() bool {
	return slices.ContainsFunc(p.otherServices, func(s service) bool {
		return s.spec.Image == "" && s.spec.Build == nil && s.spec.Provider == nil
	})
}

// isDefault reports whether Compose would load the file without -f, as it does compose.yaml.
func (doc document) isDefault() bool {
	return slices.Contains(cli.DefaultFileNames, filepath.Base(doc.path))
}

func (doc document) mentionsNATS() bool {
	isCompose := strings.Contains(filepath.Base(doc.path), "compose") || bytes.Contains(doc.text, []byte("image:"))
	return isCompose && bytes.Contains(bytes.ToLower(doc.text), []byte("nats"))
}

// candidate is a Compose file and the result of loading it without other candidates.
type candidate struct {
	document
	alone *project // nil if err is set
	err   error
}

func (d *Draft) readCandidate(ctx context.Context, doc document) candidate {
	path := doc.path
	if doc.isDefault() {
		path = filepath.Dir(path) // so that Compose also applies the override file or COMPOSE_FILE
	}
	p, err := d.code.readProject(ctx, doc, []string{path}, nil) // no profiles yet
	if err == nil {
		p = p.withProfiles(ctx)
	}
	return candidate{document: doc, alone: p, err: err}
}

// addComposeFiles chooses the most complete project that docs can form, and adds it to the draft. A file that
// fails to load is an error only if it may have servers and no project is chosen.
func (d *Draft) addComposeFiles(ctx context.Context, docs []document) error {
	var candidates []candidate
	for _, doc := range docs {
		if ctx.Err() == nil {
			candidates = append(candidates, d.readCandidate(ctx, doc))
		}
	}
	var best *project
	var broken error
	for _, c := range candidates {
		// Stop if another source has already supplied the servers, or if no project can be better.
		if len(d.sites) > 0 || best.completeness() == hasApplication {
			break
		}
		mayHaveServers := c.mentionsNATS() || includePattern.Match(c.text)
		isBrokenCompose := c.err != nil && strings.Contains(filepath.Base(c.path), "compose")
		if best == nil && isBrokenCompose && mayHaveServers {
			if broken == nil {
				broken = fmt.Errorf("read %s: %w. Fix the file, or choose another source with --from", c.path, c.err)
			}
			// Do not fall back to a later file if the default file is broken.
			if c.isDefault() {
				break
			}
		}
		if c.alone.completeness() == hasNothing || isPartOfDefault(c, candidates) {
			continue
		}
		if p := c.alone.withOverlays(ctx, candidates).withGuessedImages(ctx); p.completeness() > best.completeness() {
			best = p
		}
	}
	if best == nil && broken != nil {
		return broken
	}
	if best != nil && d.App == "" { // the user has not named the application with --app
		best = d.withNeighbours(ctx, best, candidates)
	}
	d.noteUnused(candidates, best)
	if best == nil {
		return nil
	}
	return d.addProject(ctx, best)
}

// isPartOfDefault reports whether c is a non-default file that a default project with servers already loads.
func isPartOfDefault(c candidate, candidates []candidate) bool {
	return !c.isDefault() && slices.ContainsFunc(candidates, func(other candidate) bool {
		return other.isDefault() && other.alone.completeness() > hasNothing && other.alone.loads(c.path)
	})
}

func (p *project) loads(file string) bool { return p != nil && slices.Contains(p.files, file) }

// noteUnused reports the relevant Compose files that the chosen project does not load. chosen may be nil.
func (d *Draft) noteUnused(candidates []candidate, chosen *project) {
	var withServers, withClients, without []string
	for _, c := range candidates {
		expected := c.mentionsNATS() || c.isDefault() || len(candidates) == 1
		switch {
		case chosen.loads(c.path) || !expected:
		case c.err != nil:
			d.note(LeftOut, "%s: %v", c.path, c.err)
		case c.alone.completeness() > hasNothing:
			withServers = append(withServers, c.path)
		case chosen == nil:
			without = append(without, c.path)
			d.noteMissingVariables(c.alone)
		case len(c.alone.newClients(chosen)) > 0:
			withClients = append(withClients, c.path)
		}
	}
	d.noteIgnoredServers(withServers...)
	if len(withClients) > 0 {
		d.note(LeftOut, "the clients of NATS in %s: they are in no project with these servers", listNames(withClients))
	}
	if len(without) > 0 {
		d.note(NotFound, "a service with nats-server in %s", listNames(without))
	}
}

// withOverlays returns p extended with the candidates that complete it (the base of a fragment, or the
// definition of a dependency) or that add clients of the same servers.
func (p *project) withOverlays(ctx context.Context, candidates []candidate) *project {
	tried := 0
	for _, c := range candidates {
		sameDir := filepath.Dir(c.path) == p.WorkingDir
		// Two self-contained projects that both have servers are alternatives, and must not be merged.
		isAlternative := c.alone.completeness() > hasNothing && !c.alone.isFragment() && !p.isFragment()
		// A file from another directory is tried only while the application is still missing.
		if p.loads(c.path) || isAlternative || !sameDir && p.completeness() == hasApplication {
			continue
		}
		if tried++; tried > maxOverlays {
			break
		}
		paths := append(slices.Clip(p.ComposeFiles), c.path)
		// Later files override earlier ones, so a base file goes first.
		if sameDir && (c.isDefault() || p.isFragment()) {
			paths = append([]string{c.path}, p.ComposeFiles...)
		}
		next, err := p.codeIndex.readProject(ctx, p.doc, paths, p.profiles)
		if err != nil || next.isFragment() {
			continue
		}
		next = next.withProfiles(ctx)
		completes := sameDir && (p.isFragment() || next.undefinedDeps() < p.undefinedDeps())
		// Once there is an application, an overlay that cannot stand alone is taken to be an optional variant.
		isVariant := p.completeness() == hasApplication && !c.isDefault() && (c.alone == nil || c.alone.isFragment())
		if isVariant || !sameDir && !next.preservesPathsOf(c.alone) {
			continue
		}
		if completes || next.improves(p) {
			p = next
		}
	}
	return p
}

// undefinedDeps counts the depends_on entries that name a service which the project does not define.
func (p *project) undefinedDeps() (n int) {
	services := p.AllServices()
	for _, s := range p.Services {
		for name := range s.DependsOn {
			if _, ok := services[name]; !ok {
				n++
			}
		}
	}
	return n
}

// preservesPathsOf reports whether the existing paths that the project alone uses are unchanged after it was
// merged into p. Compose resolves relative paths against p's directory, which can break a file from another
// directory.
func (p *project) preservesPathsOf(alone *project) bool {
	if alone == nil {
		return false
	}
	for name, s := range alone.Services {
		here := pathsOf(p.Services[name])
		for _, path := range pathsOf(s) {
			if exists(path) && !slices.Contains(here, path) {
				return false
			}
		}
	}
	return true
}

// pathsOf returns a service's Dockerfile, env files and volume sources.
func pathsOf(s types.ServiceConfig) (paths []string) {
	if s.Build != nil {
		paths = append(paths, dockerfileOf(s.Build))
	}
	paths = append(paths, envFilesOf(s)...)
	for _, v := range s.Volumes {
		paths = append(paths, v.Source)
	}
	return paths
}

// withProfiles activates profiles one at a time, for as long as one adds servers or clients. Each step prefers
// the highest completeness, then the most clients, then the fewest services.
func (p *project) withProfiles(ctx context.Context) *project {
	profiles := slices.Sorted(slices.Values(p.DisabledServices.GetProfiles()))
	best := p
	for _, profile := range profiles[:min(len(profiles), maxProfiles)] {
		next := p.withProfile(ctx, profile)
		preference := cmp.Or( // the first difference decides; positive if next is better
			next.completeness()-best.completeness(),
			len(next.applications())-len(best.applications()),
			len(best.Services)-len(next.Services))
		if next.improves(p) && preference > 0 {
			best = next
		}
	}
	if best == p {
		return p
	}
	return best.withProfiles(ctx)
}

// withProfile returns p with profile activated, along with the profiles of required dependencies. It returns p
// itself if the profile is already active or the project fails to load with it.
func (p *project) withProfile(ctx context.Context, profile string) *project {
	if slices.Contains(p.profiles, profile) {
		return p
	}
	profiles := slices.Sorted(slices.Values(append(slices.Clip(p.profiles), profile)))
	next, err := p.codeIndex.readProject(ctx, p.doc, p.paths, profiles)
	if err != nil {
		return p
	}
	for _, name := range next.DisabledServiceNames() {
		if slices.ContainsFunc(next.otherServices, func(s service) bool { return s.spec.DependsOn[name].Required }) {
			firstProfile := cmp.Or(next.DisabledServices[name].Profiles...)
			return next.withProfile(ctx, firstProfile)
		}
	}
	return next
}

// improves reports whether p, an extension of old, adds servers or clients. Added clients that conflict with an
// existing service, or of which none can reach a server, indicate an alternative setup and do not count.
func (p *project) improves(old *project) bool {
	if old.completeness() == hasNothing {
		return p.completeness() > hasNothing
	}
	added := p.newClients(old)
	if slices.ContainsFunc(added, func(s service) bool {
		return slices.ContainsFunc(old.otherServices, s.conflictsWith)
	}) {
		return false
	}
	if len(added) > 0 && !slices.ContainsFunc(added, p.reachesServer) {
		return false
	}
	return p.completeness() > old.completeness() ||
		len(p.servers) == len(old.servers) && slices.ContainsFunc(added, service.isSurelyClient)
}

// newClients returns the application services of p that old does not have.
func (p *project) newClients(old *project) []service {
	return slices.DeleteFunc(p.applications(), func(s service) bool { return old.Services[s.name].Name != "" })
}

// reachesServer reports whether s shares a network with a server. Any network_mode is assumed to allow the
// connection.
func (p *project) reachesServer(s service) bool {
	return s.spec.NetworkMode != "" || slices.ContainsFunc(p.servers, func(server service) bool {
		return server.spec.NetworkMode != "" || shareAny(s.spec.NetworksByPriority(), server.spec.NetworksByPriority())
	})
}

// conflictsWith reports whether two services cannot run at the same time.
func (s service) conflictsWith(other service) bool {
	return shareAny(s.exclusiveResources(), other.exclusiveResources())
}

// exclusiveResources returns the container name and the published ports, which no two containers can share.
func (s service) exclusiveResources() []string {
	exclusive := []string{s.spec.ContainerName}
	for _, port := range s.spec.Ports {
		exclusive = append(exclusive, port.Published)
	}
	return exclusive
}

// shareAny reports whether a and b have a non-empty string in common.
func shareAny(a, b []string) bool {
	return slices.ContainsFunc(a, func(item string) bool { return item != "" && slices.Contains(b, item) })
}
