package discover

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file turns the servers that 'chaos init' has found into the topology of the experiment that it drafts. It groups
// the servers into sites, chooses the sites to test, and assigns the experiment's node names. The first of Draft.sites
// is the main site. Every decision is reported to the user in a note.

// site is a cluster or a standalone server.
type site struct {
	name    string // its name in the experiment
	servers []*server
}

func (c *site) any(is func(*server) bool) bool { return slices.ContainsFunc(c.servers, is) }
func (c *site) isLeaf() bool                   { return c.any(func(s *server) bool { return s.isLeaf }) }
func (c *site) hasGateway() bool               { return c.any(func(s *server) bool { return s.hasGateway }) }

func (c *site) names() string { return listNames(c.members()) }

func (c *site) members() (names []string) {
	for _, s := range c.servers {
		names = append(names, s.name)
	}
	return slices.Compact(names)
}

// sameCluster reports whether two servers belong to one cluster, by cluster name if both have one and otherwise
// by their routes. Servers whose configurations are unreadable are assumed to belong together.
func sameCluster(a, b *server) bool {
	if a.cluster != "" && b.cluster != "" {
		return a.cluster == b.cluster
	}
	return a.matchesHost(b.routes...) || b.matchesHost(a.routes...) || a.configUnreadable && b.configUnreadable
}

// joinedByRoutes is a stricter [sameCluster] for sources that show all routes: two servers with the same
// cluster name but no routes are not a cluster.
func joinedByRoutes(a, b *server) bool {
	return sameCluster(a, b) && (len(a.routes)+len(b.routes) > 0 || a.configUnreadable || b.configUnreadable)
}

// groupSites partitions servers into the connected components of joined, preserving their order.
func groupSites(servers []*server, joined func(a, b *server) bool) (sites []*site) {
	placed := map[*server]bool{}
	for _, first := range servers {
		if placed[first] {
			continue
		}
		members := []*server{first}
		placed[first] = true
		for i := 0; i < len(members); i++ {
			for _, s := range servers {
				if !placed[s] && joined(members[i], s) {
					members = append(members, s)
					placed[s] = true
				}
			}
		}
		slices.SortFunc(members, func(a, b *server) int { return slices.Index(servers, a) - slices.Index(servers, b) })
		sites = append(sites, &site{servers: members})
	}
	return sites
}

// addSites adds to the draft the largest site that is not a leaf, along with the leaf and gateway sites, and
// reports the remaining sites as left out. source is a prefix for the notes.
func (d *Draft) addSites(source string, sites []*site) {
	d.noteUnlinked(d.addLinkedSites(source, sites))
}

// addLinkedSites is like [Draft.addSites], but returns the remaining sites instead of reporting them. Among sites of
// equal size, the first becomes the main site.
func (d *Draft) addLinkedSites(source string, sites []*site) (unlinked []*site) {
	weight := func(c *site) int {
		if c.isLeaf() {
			return 0 // a leaf becomes the main site only if there is no other kind of site
		}
		return len(c.servers)
	}
	slices.SortStableFunc(sites, func(a, b *site) int { return weight(b) - weight(a) })
	for i, c := range sites {
		switch {
		case i == 0 && len(c.servers) == 1:
			d.addSite(source, "a single server", c)
		case i == 0:
			d.addSite(source, "a cluster of "+plural(len(c.servers), "node"), c)
		case c.isLeaf() && !sites[0].isLeaf():
			d.addSite(source, plural(len(c.servers), "leaf node"), c)
		case c.hasGateway() && sites[0].hasGateway():
			d.addSite(source, plural(len(c.servers), "node")+" behind a gateway", c)
		default:
			unlinked = append(unlinked, c)
		}
	}
	if sites[0].isLeaf() {
		d.note(NotFound, "the hub that %s connects to, so the test has no leaf node connections", sites[0].names())
	}
	return unlinked
}

func (d *Draft) noteUnlinked(sites []*site) {
	var names []string
	for _, c := range sites {
		names = append(names, c.names())
	}
	if len(names) > 0 {
		d.note(LeftOut, "%s: not linked to %s by a route, gateway or leaf node connection",
			listNames(names), d.sites[0].names())
	}
}

// addSite adds a site to the draft, truncated to the harness's size limits. It gives the nodes the names that a
// run uses: n1, n2 and so on, leaf1 for a single leaf node, and leaf1-1, leaf1-2 for a leaf cluster.
func (d *Draft) addSite(source, what string, c *site) {
	d.note(Found, "%s%s (%s)", source, what, c.names())
	nodesBefore := len(d.servers())
	if room := min(cluster.MaxClusterSize, cluster.MaxNodes-nodesBefore); len(c.servers) > room {
		d.note(LeftOut, "%s of %s: a test can have at most %d nodes per cluster and %d in total",
			plural(len(c.servers)-room, "node"), c.names(), cluster.MaxClusterSize, cluster.MaxNodes)
		c.servers = c.servers[:room]
		if room == 0 {
			return
		}
	}
	isLeaf := c.isLeaf() && nodesBefore > 0 // a leaf that is the main site is tested as an ordinary cluster
	c.name = c.servers[0].cluster
	if isLeaf {
		// addLinkedSites sorts leaf sites last, so the distance from the first one gives their numbers, from 1.
		linked := append(d.sites[1:], c)
		firstLeaf := slices.IndexFunc(linked, (*site).isLeaf)
		c.name = fmt.Sprintf("leaf%d", len(linked)-firstLeaf)
	}
	for i, s := range c.servers {
		switch {
		case !isLeaf:
			s.node = fmt.Sprintf("n%d", nodesBefore+i+1)
		case len(c.servers) == 1:
			s.node = c.name
		default:
			s.node = fmt.Sprintf("%s-%d", c.name, i+1)
		}
	}
	d.sites = append(d.sites, c)
}

func (d *Draft) servers() (all []*server) {
	for _, c := range d.sites {
		all = append(all, c.servers...)
	}
	return all
}

// hubOf returns the name of the site that a leaf links to, or "" for the main cluster.
func (d *Draft) hubOf(leaf *site) string {
	for _, c := range d.sites[1:] {
		// remotes holds the hosts that a leaf node dials.
		if c != leaf && c.any(func(s *server) bool { return s.matchesHost(leaf.servers[0].remotes...) }) {
			return c.name
		}
	}
	return ""
}

// noteIgnoredServers reports sources whose servers are ignored because another source defines the cluster.
func (d *Draft) noteIgnoredServers(sources ...string) {
	if len(sources) > 0 {
		d.note(LeftOut, "the servers of %s: an experiment tests only one deployment; use --from to choose another",
			listNames(sources))
	}
}
