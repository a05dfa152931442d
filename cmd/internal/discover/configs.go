package discover

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

var (
	// natsSign tells a broken configuration of nats-server from that of another program.
	natsSign = regexp.MustCompile(`(?im)^\s*"?(jetstream|leafnodes|http_port|system_account|routes)\b|^nats[^/\s]*\.c`)
	digits   = regexp.MustCompile(`[0-9]+`)
)

// addConfigs finds the servers in a folder of configurations: one for all nodes, or one for each.
func (d *Draft) addConfigs(docs []document) {
	servers := d.parseConfigs(docs)
	if len(d.sites) > 0 && len(servers) > 0 {
		d.passOver((&site{servers: servers}).names())
	}
	if len(d.sites) > 0 || len(servers) == 0 {
		return
	}
	sites := group(servers, siblings)
	given := map[*site]int{}
	for _, c := range sites {
		given[c] = len(c.servers)
		c.fill(c.size())
	}
	d.adopt("", sites)
	for _, c := range d.sites {
		if len(c.servers) > given[c] {
			d.note(Guessed, "%s for %s, by its routes; 'size' changes that", count(len(c.servers), "node"), c.names())
		}
	}
	if main := d.sites[0]; len(d.servers()) == 1 {
		main.fill(cluster.DefaultSize)
		d.note(Guessed, "%d nodes with %s, which has no routes; 'size: 1' tests it alone", len(main.servers), main.names())
	}
}

// parseConfigs returns a server for each configuration that no other one includes or uses.
func (d *Draft) parseConfigs(docs []document) (servers []*server) {
	broken, used := map[*server]error{}, map[string]bool{}
	use := func(files []string) {
		for _, file := range files {
			used[resolved(file)] = true
		}
	}
	for _, s := range d.servers() {
		use(append(s.parsed.Includes, s.config))
	}
	for _, doc := range docs {
		s := &server{name: doc.path, config: doc.path}
		broken[s] = s.parse()
		if s.parsed.Plausible || natsSign.Match(doc.text) || natsSign.MatchString(filepath.Base(doc.path)) {
			servers = append(servers, s)
			use(s.parsed.Includes)
		}
	}
	servers = slices.DeleteFunc(servers, func(s *server) bool { return used[resolved(s.config)] })
	if !slices.ContainsFunc(servers, func(s *server) bool { return broken[s] == nil }) {
		return servers // the experiment is refused for it, and does not pass on defaults
	}
	return slices.DeleteFunc(servers, func(s *server) bool {
		if broken[s] != nil {
			d.note(LeftOut, "%v", broken[s])
		}
		return broken[s] != nil
	})
}

func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// siblings reports whether two files are nodes of one cluster, and not alternatives.
func siblings(a, b *server) bool {
	dirA, dirB := filepath.Dir(a.config), filepath.Dir(b.config)
	near := dirA == dirB || filepath.Dir(dirA) == filepath.Dir(dirB) && filepath.Base(a.config) == filepath.Base(b.config)
	numbered := digits.ReplaceAllString(a.config, "") == digits.ReplaceAllString(b.config, "")
	clustered := a.parsed.Settings["cluster"] != nil && b.parsed.Settings["cluster"] != nil
	identity := func(s *server) [3]string {
		return [3]string{
			cmp.Or(s.setting("server_name")...), cmp.Or(s.setting("listen")...), cmp.Or(s.setting("port")...)}
	}
	distinct := identity(a) != identity(b) || !slices.Equal(a.routes, b.routes)
	switch {
	case a.cluster != b.cluster || a.leaf != b.leaf:
		return false
	case !clustered:
		return numbered && !a.leaf
	}
	return numbered || near && distinct
}

// size is the number of nodes that the files stand for. Routes may leave out the node itself, and
// clusters have an odd size.
func (c *site) size() int {
	s := c.servers[0]
	if len(c.servers) > 1 || len(s.routes) == 0 {
		return max(len(c.servers), len(s.routes))
	}
	return max(cluster.DefaultSize, len(s.routes)|1)
}

// fill adds copies of the first server.
func (c *site) fill(size int) {
	for len(c.servers) < min(size, maxReplicas) {
		c.servers = append(c.servers, new(*c.servers[0]))
	}
}
