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

// This file chooses the Compose files and profiles that start the servers and their clients.

// Limits of what is tried with each file that has servers.
const (
	maxProfiles = 20
	maxOverlays = 30
)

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
	case len(p.applications()) == 0 || p.isFragment():
		return hasServer
	case !slices.ContainsFunc(p.applications(), service.isSurelyClient):
		return hasLikelyApplication
	}
	return hasApplication
}

// isFragment reports whether a service lacks its image, so that Compose needs another file before these.
func (p *project) isFragment() bool {
	return slices.ContainsFunc(p.others, func(s service) bool {
		return s.spec.Image == "" && s.spec.Build == nil && s.spec.Provider == nil
	})
}

func (doc document) isDefault() bool {
	return slices.Contains(cli.DefaultFileNames, filepath.Base(doc.path))
}

func (doc document) mentionsNATS() bool {
	isCompose := strings.Contains(filepath.Base(doc.path), "compose") || bytes.Contains(doc.text, []byte("image:"))
	return isCompose && bytes.Contains(bytes.ToLower(doc.text), []byte("nats"))
}

// candidate is a Compose file, read alone.
type candidate struct {
	document
	alone *project // nil with an error
	err   error
}

func (d *Draft) readCandidate(ctx context.Context, doc document) candidate {
	path := doc.path
	if doc.isDefault() {
		path = filepath.Dir(path) // with its override, or COMPOSE_FILE
	}
	p, err := d.code.readProject(ctx, doc, []string{path}, nil)
	if err == nil {
		p = p.withProfiles(ctx)
	}
	return candidate{doc, p, err}
}

// addComposeFiles takes the first of the files that have the most, with what other files add to it.
func (d *Draft) addComposeFiles(ctx context.Context, docs []document) error {
	var all []candidate
	for _, doc := range docs {
		if ctx.Err() == nil {
			all = append(all, d.readCandidate(ctx, doc))
		}
	}
	var best *project
	var broken error
	for _, c := range all {
		if len(d.sites) > 0 || best.has() == hasApplication {
			break
		}
		mayHaveServers := c.mentionsNATS() || includeSign.Match(c.text)
		if c.err != nil && best == nil && mayHaveServers && strings.Contains(filepath.Base(c.path), "compose") {
			broken = cmp.Or(broken, fmt.Errorf("read %s: %w. Mend that, or name another source with --from",
				c.path, c.err))
			if c.isDefault() {
				break
			}
		}
		if c.alone.has() == hasNothing || isPart(c, all) {
			continue
		}
		if p := c.alone.withFiles(ctx, all).withGuesses(ctx); p.has() > best.has() {
			best = p
		}
	}
	if best == nil && broken != nil {
		return broken
	}
	if best != nil && d.App == "" {
		best = d.withNeighbours(ctx, best, all)
	}
	d.noteUnused(all, best)
	if best == nil {
		return nil
	}
	return d.addProject(ctx, best)
}

// isPart reports whether a project with servers loads a file that Compose would not take by itself.
func isPart(c candidate, all []candidate) bool {
	return !c.isDefault() && slices.ContainsFunc(all, func(other candidate) bool {
		return other.isDefault() && other.alone.has() > hasNothing && other.alone.loads(c.path)
	})
}

func (p *project) loads(file string) bool { return p != nil && slices.Contains(p.files, file) }

// noteUnused says what the files have that the experiment does not load.
func (d *Draft) noteUnused(all []candidate, chosen *project) {
	var withServers, withClients, without []string
	for _, c := range all {
		expected := c.mentionsNATS() || c.isDefault() || len(all) == 1
		switch {
		case chosen.loads(c.path) || !expected:
		case c.err != nil:
			d.note(LeftOut, "%s: %v", c.path, c.err)
		case c.alone.has() > hasNothing:
			withServers = append(withServers, c.path)
		case chosen == nil:
			without = append(without, c.path)
			d.awaitVariables(c.alone)
		case len(c.alone.newClients(chosen)) > 0:
			withClients = append(withClients, c.path)
		}
	}
	d.passOver(withServers...)
	if len(withClients) > 0 {
		d.note(LeftOut, "the clients of NATS in %s: they are in no project with these servers", some(withClients))
	}
	if len(without) > 0 {
		d.note(NotFound, "a service with nats-server in %s", some(without))
	}
}

// withFiles adds the file that a fragment builds on, and each file with more clients of the same servers.
func (p *project) withFiles(ctx context.Context, all []candidate) *project {
	tried := 0
	for _, c := range all {
		beside := filepath.Dir(c.path) == p.WorkingDir
		isAlternative := c.alone.has() > hasNothing && !c.alone.isFragment() && !p.isFragment()
		if p.loads(c.path) || isAlternative || !beside && p.has() == hasApplication {
			continue
		}
		if tried++; tried > maxOverlays {
			break
		}
		paths := append(slices.Clip(p.ComposeFiles), c.path)
		if beside && (c.isDefault() || p.isFragment()) {
			paths = append([]string{c.path}, p.ComposeFiles...)
		}
		next, err := p.code.readProject(ctx, p.doc, paths, p.profiles)
		if err != nil || next.isFragment() {
			continue
		}
		next = next.withProfiles(ctx)
		completes := beside && (p.isFragment() || next.undefined() < p.undefined())
		isVariant := p.has() == hasApplication && !c.isDefault() && (c.alone == nil || c.alone.isFragment())
		if isVariant || !beside && !next.findsItsFiles(c.alone) {
			continue
		}
		if completes || next.improves(p) {
			p = next
		}
	}
	return p
}

// undefined counts the dependencies that no file of the project has.
func (p *project) undefined() (n int) {
	all := p.AllServices()
	for _, s := range p.Services {
		for name := range s.DependsOn {
			if _, ok := all[name]; !ok {
				n++
			}
		}
	}
	return n
}

// findsItsFiles reports whether the services of a file in another folder work in this project. Compose takes
// their paths from the project's folder.
func (p *project) findsItsFiles(alone *project) bool {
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

// withProfiles activates profiles while one adds servers or clients, the one with the most clients first.
func (p *project) withProfiles(ctx context.Context) *project {
	profiles := slices.Sorted(slices.Values(p.DisabledServices.GetProfiles()))
	best := p
	for _, profile := range profiles[:min(len(profiles), maxProfiles)] {
		next := p.withProfile(ctx, profile)
		if next.improves(p) && cmp.Or(next.has()-best.has(), len(next.applications())-len(best.applications()),
			len(best.Services)-len(next.Services)) > 0 {
			best = next
		}
	}
	if best == p {
		return p
	}
	return best.withProfiles(ctx)
}

// withProfile also activates the profiles of what its services depend on. It returns p if it cannot.
func (p *project) withProfile(ctx context.Context, profile string) *project {
	if slices.Contains(p.profiles, profile) {
		return p
	}
	profiles := slices.Sorted(slices.Values(append(slices.Clip(p.profiles), profile)))
	next, err := p.code.readProject(ctx, p.doc, p.paths, profiles)
	if err != nil {
		return p
	}
	for _, name := range next.DisabledServiceNames() {
		if slices.ContainsFunc(next.others, func(s service) bool { return s.spec.DependsOn[name].Required }) {
			return next.withProfile(ctx, cmp.Or(next.DisabledServices[name].Profiles...))
		}
	}
	return next
}

// improves reports whether a project adds servers or clients to a smaller one, and is no alternative to it.
func (p *project) improves(old *project) bool {
	if old.has() == hasNothing {
		return p.has() > hasNothing
	}
	added := p.newClients(old)
	if slices.ContainsFunc(added, func(s service) bool { return slices.ContainsFunc(old.others, s.replaces) }) {
		return false
	}
	if len(added) > 0 && !slices.ContainsFunc(added, p.reachesServer) {
		return false
	}
	return p.has() > old.has() || len(p.servers) == len(old.servers) && slices.ContainsFunc(added, service.isSurelyClient)
}

func (p *project) newClients(old *project) []service {
	return slices.DeleteFunc(p.applications(), func(s service) bool { return old.Services[s.name].Name != "" })
}

func (p *project) reachesServer(s service) bool {
	return s.spec.NetworkMode != "" || slices.ContainsFunc(p.servers, func(server service) bool {
		return server.spec.NetworkMode != "" || overlap(s.spec.NetworksByPriority(), server.spec.NetworksByPriority())
	})
}

// replaces reports whether two services cannot run together.
func (s service) replaces(other service) bool { return overlap(s.claims(), other.claims()) }

// claims lists what only one container can have: its name and its ports on the host.
func (s service) claims() []string {
	claims := []string{s.spec.ContainerName}
	for _, port := range s.spec.Ports {
		claims = append(claims, port.Published)
	}
	return claims
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(item string) bool { return item != "" && slices.Contains(b, item) })
}
