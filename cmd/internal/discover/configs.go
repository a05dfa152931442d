package discover

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file infers a cluster from plain nats-server configuration files. A folder may hold one file per node,
// one file for all nodes, included fragments, alternatives, and the configurations of unrelated programs.
//
// The files are grouped into sites, each a cluster or a standalone server. The sites are added to the Draft, which is
// the experiment that 'chaos init' is writing, and each guess is noted in the report for the user.

var (
	// natsPattern recognises a nats-server configuration even if it does not parse. It is matched against both the text,
	// for typical keys, and the file name, for names such as "nats-1.conf".
	natsPattern = regexp.MustCompile(`(?im)^\s*"?(jetstream|leafnodes|http_port|system_account|routes)\b|^nats[^/\s]*\.c`)
	digits      = regexp.MustCompile(`[0-9]+`)
)

// addConfigs adds the servers that docs configure, unless the draft already has a cluster. One file may stand for
// several nodes, so each site is grown to the size that its routes suggest.
func (d *Draft) addConfigs(docs []document) {
	servers := d.parseConfigs(docs)
	if len(d.sites) > 0 && len(servers) > 0 {
		d.noteIgnoredServers((&site{servers: servers}).names())
	}
	if len(d.sites) > 0 || len(servers) == 0 {
		return
	}
	sites := groupSites(servers, sameClusterConfigs)
	filesIn := map[*site]int{}
	for _, c := range sites {
		filesIn[c] = len(c.servers)
		c.growTo(c.size())
	}
	d.addSites("" /* no prefix for the notes */, sites) // keeps the largest site, and the leaf and gateway sites
	d.noteJetStreamOff()
	for _, c := range d.sites {
		if len(c.servers) > filesIn[c] {
			d.note(Guessed, "%s for %s, based on its routes; set 'size' to change that",
				plural(len(c.servers), "node"), c.names())
		}
	}
	if main := d.sites[0]; len(d.servers()) == 1 {
		main.growTo(cluster.DefaultSize)
		d.note(Guessed, "%d nodes with %s, which has no routes; set 'size: 1' to test a single server",
			len(main.servers), main.names())
	}
}

// parseConfigs returns a server for each nats-server configuration that is neither included by another nor used
// by a known server. Broken configurations are dropped unless all are broken.
func (d *Draft) parseConfigs(docs []document) (servers []*server) {
	broken := map[*server]error{}
	used := map[string]bool{}
	use := func(files []string) {
		for _, file := range files {
			used[resolveSymlinks(file)] = true
		}
	}
	for _, s := range d.servers() {
		use(append(s.parsed.Includes, s.config))
	}
	for _, doc := range docs {
		s := &server{name: doc.path, config: doc.path}
		broken[s] = s.parse()
		hasNATSKeys := s.parsed.Plausible // most top-level keys are nats-server settings
		if hasNATSKeys || natsPattern.Match(doc.text) || natsPattern.MatchString(filepath.Base(doc.path)) {
			servers = append(servers, s)
			use(s.parsed.Includes)
		}
	}
	servers = slices.DeleteFunc(servers, func(s *server) bool { return used[resolveSymlinks(s.config)] })
	if !slices.ContainsFunc(servers, func(s *server) bool { return broken[s] == nil }) {
		return servers // keep them, so that the experiment is rejected instead of passing with default settings
	}
	return slices.DeleteFunc(servers, func(s *server) bool {
		if broken[s] != nil {
			d.note(LeftOut, "%v", broken[s])
		}
		return broken[s] != nil
	})
}

// resolveSymlinks follows the symbolic links in path, so that a file is recognised under any of its names.
func resolveSymlinks(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// sameClusterConfigs guesses whether two files configure nodes of one cluster, as opposed to alternative setups. The
// files must have the same cluster name, and be both leaf nodes or neither. In addition, one of these must hold:
//
//   - The paths differ only in digits (n1.conf and n2.conf). For leaf nodes, both also need a cluster block.
//   - Both have a cluster block, and differ in server name, address or routes. They are in one folder, or have the
//     same name in sibling folders (a/nats.conf and b/nats.conf).
func sameClusterConfigs(a, b *server) bool {
	dirA, dirB := filepath.Dir(a.config), filepath.Dir(b.config)
	near := dirA == dirB || filepath.Dir(dirA) == filepath.Dir(dirB) && filepath.Base(a.config) == filepath.Base(b.config)
	numbered := digits.ReplaceAllString(a.config, "") == digits.ReplaceAllString(b.config, "")
	clustered := a.parsed.Settings["cluster"] != nil && b.parsed.Settings["cluster"] != nil
	identity := func(s *server) [3]string {
		return [3]string{
			cmp.Or(s.configValues("server_name")...), cmp.Or(s.configValues("listen")...), cmp.Or(s.configValues("port")...)}
	}
	distinct := identity(a) != identity(b) || !slices.Equal(a.routes, b.routes)
	switch {
	case a.cluster != b.cluster || a.isLeaf != b.isLeaf:
		return false
	case !clustered: // without cluster settings, only numbered file names suggest a cluster
		return numbered && !a.isLeaf
	}
	return numbered || near && distinct
}

// size estimates the number of nodes in the site. A lone file's routes may omit the node itself, so their count
// is rounded up to an odd number, and to at least the default size.
func (c *site) size() int {
	s := c.servers[0]
	if len(c.servers) > 1 || len(s.routes) == 0 {
		return max(len(c.servers), len(s.routes))
	}
	return max(cluster.DefaultSize, len(s.routes)|1) // |1 rounds up to an odd number
}

// growTo appends copies of the first server until the site has size servers.
func (c *site) growTo(size int) {
	for len(c.servers) < min(size, maxReplicas) { // maxReplicas only guards against absurd sizes
		c.servers = append(c.servers, new(*c.servers[0]))
	}
}
