package discover

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// withNeighbours adds the separate projects whose clients reach the servers over a shared network. A file in the
// side folder includes them, so each keeps its own folder and .env.
func (d *Draft) withNeighbours(ctx context.Context, p *project, all []candidate) *project {
	const name = "projects.yaml"
	paths := append(slices.Clip(p.paths), d.side.path(name))
	var joined []string
	write := func(docs []string) { d.side.write(name, strings.Join(docs, "---\n")) }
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
		d.side.drop(name)
	} else {
		write(joined)
	}
	return p
}

// inclusionOf returns the YAML that joins another project to this one, or "" if that is no neighbour.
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
	return fmt.Sprintf("include: [{path: [%s]}]\n---\n%s\n", strings.Join(files, ", "), section("services", services))
}

// sharesNetwork compares networks by their keys. Compose names one after its project's folder, which may have
// another name in a clone.
func (p *project) sharesNetwork(ours string, other *project, theirs string) bool {
	n := other.Networks[theirs]
	if n.External {
		return n.Name == p.Networks[ours].Name || strings.HasSuffix(n.Name, "_"+ours)
	}
	return n.Name == p.Networks[ours].Name && n.Name != other.Name+"_"+theirs
}
