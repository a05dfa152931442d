package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

var clusterChecks = []check{
	{
		id: "no-meta-leader", needs: serversAccess, mayBeTransient: true, judge: noMetaLeader,
		severity: Critical, problem: "JetStream has no meta leader: streams and consumers cannot be created or changed",
		fix: "start the servers that are down",
	},
	{
		id: "server-down", needs: serversAccess, mayBeTransient: true, judge: serverDown,
	},
	{
		id: "not-a-member", needs: serversAccess, mayBeTransient: true, judge: notAMember,
		severity: Critical, problem: "Some servers are not in the meta group: no streams are placed on them",
		fix: "give all servers the same cluster name, routes and system account, " +
			"then restart the servers that are not in the meta group",
	},
	{
		id: "missing-routes", needs: serversAccess, mayBeTransient: true, judge: missingRoutes,
		severity: Warning,
		problem:  "Routes between servers are missing: messages in some accounts do not reach the other server",
		fix:      "check that each of the two servers can reach the other's cluster port, then restart one of them",
	},
	{
		id: "unhealthy", needs: serversAccess, mayBeTransient: true, judge: healthzFindings,
		severity: Warning, problem: "Servers report that they are not healthy",
		fix: "look for the cause in /healthz?details=true on the monitoring port, and in the server's log",
	},
	{
		id: "clocks-apart", needs: serversAccess, judge: clocksApart,
		severity: Warning, problem: "Server clocks differ: messages with a maximum age expire too early on some servers",
		fix: "run an NTP client, such as chrony, on every server",
	},
	{
		id: "mixed-versions", needs: serversAccess, judge: mixedVersions,
		severity: Warning, problem: "The servers run different nats-server releases",
		fix: "finish the upgrade, so that all servers run the same release",
	},
}

// metaGroups groups the members of each realm.
func (s *snapshot) metaGroups() [][]node {
	var members []node
	for _, n := range s.Nodes {
		if n.JS != nil && n.JS.Meta != nil {
			members = append(members, n)
		}
	}
	slices.SortStableFunc(members, func(a, b node) int { return cmp.Compare(a.Realm, b.Realm) })
	var groups [][]node
	for i, n := range members {
		if i == 0 || n.Realm != members[i-1].Realm {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], n)
	}
	return groups
}

// leaderOf returns the meta leader, if it answered. Only it knows about the other members.
func leaderOf(members []node) (node, bool) {
	i := slices.IndexFunc(members, func(n node) bool { return n.JS.Meta.Leader == n.Name })
	if i < 0 {
		return node{}, false
	}
	return members[i], true
}

// reaches reports whether a server answered. One that was not asked counts if another has a route
// to it.
func (s *snapshot) reaches(name string) bool {
	for i := range s.Nodes {
		if s.Nodes[i].Name == name {
			return true
		}
	}
	return !s.askedAll && slices.Contains(s.SilentServers, name)
}

// lost reports whether a group has no leader, or one that does not answer. If not every server was
// asked, a leader may be in another cluster.
func (s *snapshot) lost(leader string) bool { return leader == "" || s.askedAll && !s.reaches(leader) }

func noMetaLeader(s *snapshot) (out []Finding) {
	for _, members := range s.metaGroups() {
		if slices.ContainsFunc(members, func(n node) bool { return !s.lost(n.JS.Meta.Leader) }) {
			continue
		}
		size := members[0].JS.Meta.Size
		f := Finding{Evidence: []string{fmt.Sprintf("%d of %s answered (%s), and a quorum needs %d",
			len(members), count(size, "meta group member", "meta group members"), names(members), size/2+1)}}
		if len(members) > size/2 {
			f.Severity, f.Problem, f.Fix = Warning, "JetStream is electing a meta leader", "check again in ten seconds"
		}
		out = append(out, f)
	}
	return out
}

// gone reports whether a member of a group is stopped or hangs. nats-server takes a minute to call
// a server that was killed offline. Before that, it stays silent from one look to the next. A new
// leader has never heard of it, which is 0.
func (s *snapshot) gone(p peer) bool {
	silent := s.before == nil || p.Active == 0 || p.Active >= secondLook
	return p.Offline || !s.reaches(p.Name) && silent
}

// serverDown finds servers that do not answer. The meta leader knows most of them by name.
func serverDown(s *snapshot) (out []Finding) {
	for _, members := range s.metaGroups() {
		if leader, ok := leaderOf(members); ok {
			out = append(out, s.missingMembers(leader.JS.Meta, nameAndIDSet(members))...)
		}
	}
	silent := s.FailedURLs
	if s.askedAll {
		silent = append(silent, s.SilentServers...)
	}
	if len(out) > 0 || len(silent) == 0 {
		return out
	}
	return []Finding{{Severity: Warning, Problem: count(len(silent), "server does", "servers do") + " not answer",
		Evidence: silent, Fix: "start the servers that are down"}}
}

// missingMembers finds members of the meta group that are gone. A member without a name is one that
// nobody has met since the last start: most often a server that was replaced.
func (s *snapshot) missingMembers(meta *metaGroup, present map[string]bool) (out []Finding) {
	var heard, down, unknown []string
	for _, p := range meta.Peers {
		hangs := !present[p.Name] && p.Active > 5*secondLook // although it still has routes
		switch {
		case !s.gone(p) && !hangs:
		case strings.Contains(p.Name, "unknown"):
			unknown = append(unknown, p.Peer)
		default:
			down = append(down, p.Name)
			if p.Active >= time.Second { // a new leader does not know
				heard = append(heard, "the meta leader last heard from "+p.Name+" "+ago(p.Active))
			}
		}
	}
	online, need := meta.Size-len(down)-len(unknown), meta.Size/2+1
	severity, effect := Warning, ""
	if online <= need {
		severity, effect = Critical, ": one more failure stops JetStream"
	}
	quorum := fmt.Sprintf("meta group members online: %d of %d, and a quorum needs %d", online, meta.Size, need)
	if len(down) > 0 {
		do := map[bool]string{true: " does", false: " do"}[len(down) == 1]
		out = append(out, Finding{Severity: severity, Problem: list(down) + do + " not answer" + effect,
			Evidence: append([]string{quorum}, heard...),
			Fix: "restart " + list(down) + "; if it is gone for good, remove it: `nats server cluster peer-remove " +
				down[0] + "`"})
	}
	if len(unknown) > 0 {
		out = append(out, Finding{Severity: severity, Evidence: []string{quorum, "known only by peer ID: " + list(unknown)},
			Problem: "The meta group's quorum counts " + count(len(unknown), "server", "servers") +
				" that the meta leader has not heard from since it started" + effect,
			Fix: "start the missing server; if it no longer exists, remove it: `nats server cluster peer-remove " +
				unknown[0] + "`"})
	}
	return out
}

func notAMember(s *snapshot) []Finding {
	var lines []string
	for _, members := range s.metaGroups() {
		leader, ok := leaderOf(members)
		if !ok {
			continue
		}
		for _, n := range members {
			known := slices.ContainsFunc(leader.JS.Meta.Peers, func(p peer) bool { return p.Name == n.Name })
			if !known && n.ID != leader.ID {
				lines = append(lines, "the meta leader "+leader.Name+" does not know about "+n.Name)
			}
		}
		if meta := leader.JS.Meta; meta.Size < min(len(members), len(meta.Peers)+1) {
			lines = append(lines, fmt.Sprintf("the meta leader %s has %s, but computes its quorum from %s",
				leader.Name, count(len(meta.Peers), "follower", "followers"), count(meta.Size, "member", "members")))
		}
	}
	return findingFrom(lines)
}

// missingRoutes counts the connections of each pair of servers. A route that serves a single
// account is not in the pool.
func missingRoutes(s *snapshot) []Finding {
	severity := Warning
	var lines []string
	for i, a := range s.Nodes {
		for _, b := range s.Nodes[i+1:] {
			if !a.routesTo(&b) || a.Failed["routez"] != nil {
				continue
			}
			have := 0
			for _, r := range a.Routes {
				if r.RemoteID == b.ID && r.Account == "" {
					have++
				}
			}
			// Releases before 2.10 have no pool, and a negative size turns it off.
			want := max(1, min(a.Cluster.Pool, b.Cluster.Pool))
			if have < want {
				lines = append(lines,
					fmt.Sprintf("%s and %s have %d of %s between them", a.Name, b.Name, have, count(want, "route", "routes")))
			}
			if have == 0 {
				severity = Critical
			}
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return []Finding{{Severity: severity, Evidence: lines}}
}

// routesTo reports whether two servers are of one cluster. The name does not suffice: leaf nodes
// share one without being connected.
func (n *node) routesTo(other *node) bool {
	return n.Cluster.Name != "" && n.Cluster.Name == other.Cluster.Name &&
		(n.JS == nil || other.JS == nil || n.Realm == other.Realm) && (n.Cluster.Port != 0 || len(n.Leaf.Remotes) == 0)
}

// apart is a difference of two clocks that NTP does not leave.
const apart = time.Second

// clocksApart compares the clocks. Each is known only as well as its answer was fast, so it takes
// the smallest difference that is possible.
func clocksApart(s *snapshot) []Finding {
	behind := slices.MinFunc(s.Nodes, func(a, b node) int { return cmp.Compare(a.clockMax, b.clockMax) })
	ahead := slices.MaxFunc(s.Nodes, func(a, b node) int { return cmp.Compare(a.clockMin, b.clockMin) })
	d := ahead.clockMin - behind.clockMax
	if d < apart {
		return nil
	}
	return findingFrom([]string{
		fmt.Sprintf("%s is %s ahead of %s", ahead.Name, d.Round(100*time.Millisecond), behind.Name),
	})
}

func mixedVersions(s *snapshot) []Finding {
	versions := s.versions()
	if len(versions) < 2 {
		return nil
	}
	var lines []string
	for _, v := range versions {
		var on []node
		for _, n := range s.Nodes {
			if n.Version == v {
				on = append(on, n)
			}
		}
		lines = append(lines, v+" on "+names(on))
	}
	return findingFrom(lines)
}
