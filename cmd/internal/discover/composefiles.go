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
//
// Two rules come before completeness. A file that a default file such as compose.yaml already loads is never a
// starting point. And a broken default file that may have servers is an error, unless an earlier file has been chosen.

// Limits on the profiles and additional files that are tried for each file with servers.
const (
	maxProfiles = 20
	maxOverlays = 30
)

// completeness rates how much of a testable deployment a project contains. Higher is better.
type completeness int

const (
	hasNoServer     completeness = iota
	hasServer                    // a server, but either no client or no base file; see lacksBaseFile
	hasLikelyClient              // a server, and a service that is probably a client
	hasSureClient                // a server, and a service that is certainly a client
)

// completeness rates p, which may be nil.
func (p *project) completeness() completeness {
	switch {
	case p == nil || len(p.servers) == 0:
		return hasNoServer
	case len(p.applications()) == 0 || p.lacksBaseFile():
		return hasServer
	case !slices.ContainsFunc(p.applications(), service.isSurelyClient):
		return hasLikelyClient
	}
	return hasSureClient
}

// lacksBaseFile reports whether the project's files are only overlays: some service has no image, build or provider.
func (p *project) lacksBaseFile() bool {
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
	standalone *project // nil if err is set
	err        error
}

func (d *Draft) readCandidate(ctx context.Context, doc document) candidate {
	path := doc.path
	if doc.isDefault() {
		path = filepath.Dir(path) // so that Compose also applies the override file or COMPOSE_FILE
	}
	p, err := d.projects.readProject(ctx, doc, []string{path}, nil) // no profiles yet
	if err == nil {
		p = p.withProfiles(ctx)
	}
	return candidate{document: doc, standalone: p, err: err}
}

// addComposeFiles chooses the most complete project that docs can form, and adds it to the draft.
func (d *Draft) addComposeFiles(ctx context.Context, docs []document) error {
	var candidates []candidate
	for _, doc := range docs {
		if ctx.Err() == nil {
			candidates = append(candidates, d.readCandidate(ctx, doc))
		}
	}
	if len(d.sites) > 0 { // another source has already supplied the servers
		d.noteUnused(candidates, nil)
		return nil
	}
	best, err := chooseProject(ctx, candidates)
	if err != nil {
		return err
	}
	if best != nil && d.App == "" { // the user has not named the application with --app
		best = d.withNeighbours(ctx, best, candidates) // adds other projects whose clients use these servers
	}
	d.noteUnused(candidates, best)
	if best == nil {
		return nil
	}
	return d.addProject(ctx, best)
}

// chooseProject returns the most complete project that the candidates can form, or nil if none has a server. A file
// that fails to load is an error only if it may have servers and no project is chosen.
func chooseProject(ctx context.Context, candidates []candidate) (*project, error) {
	var best *project
	var loadErr error
	for _, c := range candidates {
		if best.completeness() == hasSureClient {
			break // no project can be better
		}
		if best == nil && c.isBrokenAndMayHaveServers() {
			if loadErr == nil {
				loadErr = fmt.Errorf("read %s: %w. Fix the file, or choose another source with --from", c.path, c.err)
			}
			if c.isDefault() {
				break // do not fall back to a later file if the default file is broken
			}
		}
		if c.standalone.completeness() == hasNoServer || isPartOfDefault(c, candidates) {
			continue
		}
		// If no service is certainly a client, withGuessedImages may count a prebuilt image as a likely client.
		extended := c.standalone.withOverlays(ctx, candidates).withGuessedImages(ctx)
		if extended.completeness() > best.completeness() {
			best = extended
		}
	}
	if best == nil {
		return nil, loadErr
	}
	return best, nil
}

func (c candidate) isBrokenAndMayHaveServers() bool {
	isBrokenCompose := c.err != nil && strings.Contains(filepath.Base(c.path), "compose")
	return isBrokenCompose && (c.mentionsNATS() || includePattern.Match(c.text))
}

// isPartOfDefault reports whether c is a non-default file that a default project with servers already loads.
func isPartOfDefault(c candidate, candidates []candidate) bool {
	return !c.isDefault() && slices.ContainsFunc(candidates, func(other candidate) bool {
		return other.isDefault() && other.standalone.completeness() > hasNoServer && other.standalone.loads(c.path)
	})
}

// loads reports whether p, which may be nil, reads file, either directly or through include or extends.
func (p *project) loads(file string) bool { return p != nil && slices.Contains(p.files, file) }

// noteUnused reports the relevant Compose files that the chosen project does not load. chosen may be nil.
func (d *Draft) noteUnused(candidates []candidate, chosen *project) {
	var withServers, withClients, withoutServers []string
	for _, c := range candidates {
		relevant := c.mentionsNATS() || c.isDefault() || len(candidates) == 1
		switch {
		case chosen.loads(c.path) || !relevant:
		case c.err != nil:
			d.note(LeftOut, "%s: %v", c.path, c.err)
		case c.standalone.completeness() > hasNoServer:
			withServers = append(withServers, c.path)
		case chosen == nil:
			withoutServers = append(withoutServers, c.path)
			d.noteMissingVariables(c.standalone)
		case len(c.standalone.newClients(chosen)) > 0:
			withClients = append(withClients, c.path)
		}
	}
	d.noteIgnoredServers(withServers...)
	if len(withClients) > 0 {
		d.note(LeftOut, "the NATS clients in %s: they are not in the same Compose project as the tested servers",
			listNames(withClients))
	}
	if len(withoutServers) > 0 {
		d.note(NotFound, "a service that runs nats-server in %s", listNames(withoutServers))
	}
}

// withOverlays returns p extended with the candidates that complete it or that add clients of the same servers.
func (p *project) withOverlays(ctx context.Context, candidates []candidate) *project {
	tried := 0
	for _, c := range candidates {
		if !p.mayCombineWith(c) {
			continue
		}
		if tried++; tried > maxOverlays {
			break
		}
		p = p.withOverlay(ctx, c)
	}
	return p
}

// mayCombineWith reports whether it is worth loading p together with c.
func (p *project) mayCombineWith(c candidate) bool {
	// Two self-contained projects that both have servers are alternatives, and must not be merged.
	isAlternative := c.standalone.completeness() > hasNoServer && !c.standalone.lacksBaseFile() && !p.lacksBaseFile()
	if p.loads(c.path) || isAlternative {
		return false
	}
	// A file from another directory is tried only while the application is still missing.
	return filepath.Dir(c.path) == p.WorkingDir || p.completeness() != hasSureClient
}

// withOverlay returns p combined with c if c completes p (as its base file, or by defining a dependency) or adds
// clients of the same servers. Otherwise it returns p. It also returns p if c is only an optional variant, or if c is
// from another directory and combining would break its relative paths.
func (p *project) withOverlay(ctx context.Context, c candidate) *project {
	sameDir := filepath.Dir(c.path) == p.WorkingDir
	paths := append(slices.Clip(p.ComposeFiles), c.path)
	if isBase := sameDir && (c.isDefault() || p.lacksBaseFile()); isBase {
		paths = append([]string{c.path}, p.ComposeFiles...) // later files override earlier ones
	}
	combined, err := p.readProject(ctx, p.doc, paths, p.profiles)
	if err != nil || combined.lacksBaseFile() {
		return p
	}
	combined = combined.withProfiles(ctx)

	// Once p has a certain client, a non-default file that cannot stand alone is taken to be an optional variant.
	needsBase := c.standalone == nil || c.standalone.lacksBaseFile()
	if p.completeness() == hasSureClient && !c.isDefault() && needsBase {
		return p
	}
	if !sameDir && !combined.preservesPathsOf(c.standalone) {
		return p
	}
	completes := sameDir && (p.lacksBaseFile() || combined.undefinedDeps() < p.undefinedDeps())
	if completes || combined.improves(p) {
		return combined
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

// preservesPathsOf reports whether the existing paths that the project other uses are unchanged after it was
// merged into p. Compose resolves relative paths against p's directory, which can break a file from another
// directory.
func (p *project) preservesPathsOf(other *project) bool {
	if other == nil {
		return false
	}
	for name, s := range other.Services {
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
			cmp.Compare(next.completeness(), best.completeness()),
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
	next, err := p.readProject(ctx, p.doc, p.paths, profiles)
	if err != nil {
		return p
	}
	for _, name := range next.DisabledServiceNames() {
		if slices.ContainsFunc(next.otherServices, func(s service) bool { return s.spec.DependsOn[name].Required }) {
			// Any one of a service's profiles enables it.
			firstProfile := cmp.Or(next.DisabledServices[name].Profiles...)
			return next.withProfile(ctx, firstProfile)
		}
	}
	return next
}

// improves reports whether p, an extension of old, adds servers or clients. Added clients that conflict with an
// existing service, or of which none can reach a server, indicate an alternative setup and do not count.
func (p *project) improves(old *project) bool {
	if old.completeness() == hasNoServer {
		return p.completeness() > hasNoServer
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
	addsClientOfSameServers := len(p.servers) == len(old.servers) && slices.ContainsFunc(added, service.isSurelyClient)
	return p.completeness() > old.completeness() || addsClientOfSameServers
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
