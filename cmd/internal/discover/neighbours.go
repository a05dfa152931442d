package discover

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// withNeighbours returns p extended with its neighbours: separate Compose projects whose clients reach p's
// servers over a shared network. They are added with 'include', from a file in the support directory, so that
// each keeps its own base directory and .env file.
func (d *Draft) withNeighbours(ctx context.Context, p *project, all []candidate) *project {
	const name = "projects.yaml"
	paths := append(slices.Clip(p.paths), d.support.path(name))
	var joined []string
	write := func(docs []string) { d.support.write(name, strings.Join(docs, "---\n")) }
	for _, c := range all {
		if c.alone == nil || p.loads(c.path) {
			continue
		}
		doc := p.inclusionOf(c.alone)
		if doc == "" {
			continue
		}
		write(append(slices.Clip(joined), doc))
		if next, err := d.code.readProject(ctx, p.doc, paths, p.profiles); err == nil && len(next.newClients(p)) > 0 {
			p, joined = next, append(joined, doc)
		}
	}
	if len(joined) == 0 {
		d.support.drop(name)
	} else {
		write(joined)
	}
	return p
}

// inclusionOf returns the YAML that includes other in p and attaches its services to the first server's
// network. It returns "" if other is not a neighbour.
func (p *project) inclusionOf(other *project) string {
	if len(other.servers) > 0 || other.isFragment() || overlap(p.ServiceNames(), other.ServiceNames()) {
		return ""
	}
	type attachment struct {
		Networks []string `yaml:"networks,flow"`
	}
	services := map[string]attachment{}
	for _, s := range other.others {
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
	return n.Name == p.Networks[ours].Name && n.Name != other.Name+"_"+theirs
}
