package discover

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// This file lets 'chaos init' handle repositories in which NATS and its clients are started by separate Compose
// projects. A test runs one project, so the projects of the clients are merged into the project of the servers. The
// merge is written to the support directory, which holds the generated files next to the experiment.

// withNeighbours returns p extended with its neighbours: separate Compose projects whose clients reach p's
// servers over a shared network. They are added with 'include', from a file in the support directory, so that
// each keeps its own base directory and .env file.
func (d *Draft) withNeighbours(ctx context.Context, p *project, candidates []candidate) *project {
	const name = "projects.yaml"
	paths := append(slices.Clip(p.paths), d.supportDir.path(name))
	var joined []string
	write := func(docs []string) { d.supportDir.write(name, strings.Join(docs, "---\n")) }
	for _, c := range candidates {
		neighbour := c.standalone // the project that this Compose file forms by itself; nil if it does not load
		if neighbour == nil || p.loads(c.path) {
			continue
		}
		doc := p.inclusionOf(neighbour)
		if doc == "" {
			continue
		}
		// Try the inclusion, and keep it only if the merged project loads and has gained a client of the servers.
		write(append(slices.Clip(joined), doc))
		if next, err := p.readProject(ctx, p.doc, paths, p.profiles); err == nil && len(next.newClients(p)) > 0 {
			p = next
			joined = append(joined, doc)
		}
	}
	if len(joined) == 0 {
		d.supportDir.removeFile(name)
	} else {
		write(joined)
	}
	return p
}

// inclusionOf returns the YAML that includes other in p and attaches its services to the first server's
// network. It returns "" if other is not a neighbour.
func (p *project) inclusionOf(other *project) string {
	// A neighbour has no NATS server of its own, is more than an overlay, and reuses none of p's service names.
	if len(other.servers) > 0 || other.lacksBaseFile() || shareAny(p.ServiceNames(), other.ServiceNames()) {
		return ""
	}
	type attachment struct {
		Networks []string `yaml:"networks,flow"`
	}
	services := map[string]attachment{}
	for _, s := range other.otherServices { // its services that do not run nats-server
		for _, ours := range p.servers[0].spec.NetworksByPriority() {
			theirs := s.spec.NetworksByPriority()
			if slices.ContainsFunc(theirs, func(key string) bool { return p.sharesNetwork(ours, other, key) }) {
				services[s.name] = attachment{slices.Compact(slices.Sorted(slices.Values(append(theirs, ours))))}
			}
		}
	}
	if len(services) == 0 {
		return ""
	}
	var files []string
	for _, file := range other.ComposeFiles {
		// Double each "$", which Compose would otherwise read as a variable.
		files = append(files, fmt.Sprintf("%q", strings.ReplaceAll(relativeTo(p.WorkingDir, file), "$", "$$")))
	}
	return fmt.Sprintf("include: [{path: [%s]}]\n---\n%s\n", strings.Join(files, ", "), encodeKey("services", services))
}

// sharesNetwork reports whether p's network with the key ours is other's network with the key theirs. Compose
// names a network PROJECT_KEY by default, and PROJECT comes from the directory name, which may differ in a
// clone. An external network therefore also matches by its suffix.
func (p *project) sharesNetwork(ours string, other *project, theirs string) bool {
	n := other.Networks[theirs]
	if n.External {
		return n.Name == p.Networks[ours].Name || strings.HasSuffix(n.Name, "_"+ours)
	}
	// A network with other's default name is private to other, even if the two projects have the same name.
	return n.Name == p.Networks[ours].Name && n.Name != other.Name+"_"+theirs
}
