package faults

import (
	"cmp"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file defines the target of a fault or an operator action, such as "the leader of ORDERS", and works out the
// Raft group and the clusters to which a target refers.
//
// A topology consists of sites (clusters). The hubs are the sites that are not leaf nodes, and share one meta group.
// A leaf site with its own JetStream domain has its own meta group.

// Target identifies what a step applies to: nodes by name or by role, a stream, a consumer, an
// account or an application. [ParseTarget] parses the text form on the left:
//
//	n1 n2                   {Nodes: n1, n2}
//	west                    {Cluster: west}
//	majority in west        {Role: majority, Cluster: west}
//	meta leader             {Role: leader}
//	leader of ORDERS/ship   {Role: leader, Stream: ORDERS, Consumer: ship}
//	ORDERS                  {Stream: ORDERS}
type Target struct {
	Role     Role             `json:"role,omitempty"`
	Nodes    []cluster.NodeID `json:"nodes,omitempty"`
	Cluster  string           `json:"cluster,omitempty"` // limits a role to one cluster, or to its meta group
	Account  string           `json:"account,omitempty"` // the account name as the servers know it
	Domain   string           `json:"domain,omitempty"`  // the stream's JetStream domain; "" for the hubs' domain
	Stream   string           `json:"stream,omitempty"`
	Consumer string           `json:"consumer,omitempty"`
	App      string           `json:"app,omitempty"` // an application, or one of its instances
}

// Role selects nodes by their Raft role or by their number instead of by name.
type Role string

// Roles. The leader, follower and replica roles refer to the meta group if the target has no stream.
const (
	RoleLeader            Role = "leader"
	RoleFollower          Role = "follower"
	RoleReplica           Role = "replica"
	RoleLeaderAndFollower Role = "leader and a follower"
	RoleRandom            Role = "random"
	RoleMajority          Role = "majority"
	RoleMinority          Role = "minority"
	RoleAll               Role = "all"  // at the same time
	RoleEach              Role = "each" // one after the other

	roleFollowers Role = "followers" // all running followers; by default in the meta group
)

func roles() []Role {
	return []Role{RoleLeader, RoleFollower, roleFollowers, RoleReplica, RoleLeaderAndFollower, RoleRandom, RoleMajority,
		RoleMinority, RoleAll, RoleEach}
}

// isRaftRole reports whether r selects nodes by their position in a Raft group.
func (r Role) isRaftRole() bool {
	return r == RoleLeader || r == RoleFollower || r == roleFollowers || r == RoleReplica || r == RoleLeaderAndFollower
}

// String returns the text form that [ParseTarget] parses. It returns "" for the zero Target.
func (t Target) String() string {
	text := t.objectName()
	switch {
	case len(t.Nodes) > 0:
		return strings.Join(cluster.Names(t.Nodes), " ")
	case t.Role != "" && text != "":
		text = string(t.Role) + " of " + text
	case t.Role.isRaftRole():
		text = MetaGroup + " " + string(t.Role)
	case t.Role != "":
		text = string(t.Role)
	case text == "":
		return cmp.Or(t.Cluster, t.Account, t.App)
	}
	if t.Cluster != "" {
		text += " in " + t.Cluster
	} else if t.Domain != "" {
		text += " in domain " + t.Domain
	}
	if t.Account != "" && t.Stream != "" {
		text += " in account " + t.Account
	}
	return text
}

// objectName returns the stream or consumer name, such as "ORDERS" or "ORDERS/ship", or "" if t has
// neither.
func (t Target) objectName() string {
	if t.Consumer != "" {
		return t.Stream + "/" + t.Consumer
	}
	return t.Stream
}

// Group returns the name of the target's Raft group in the format of package observe: "meta",
// "ACCOUNT/STREAM" or "ACCOUNT/STREAM/CONSUMER", followed by " in DOMAIN" for a leaf's domain.
func (t Target) Group() string {
	group := MetaGroup
	if t.Stream != "" {
		group = t.Account + "/" + t.objectName()
	}
	return observe.InDomain(group, t.Domain)
}

// groupTarget is the inverse of [Target.Group].
func groupTarget(role Role, group string) Target {
	t := Target{Role: role}
	group, t.Domain, _ = strings.Cut(group, " in ")
	t.Account, group, _ = strings.Cut(group, "/")
	t.Stream, t.Consumer, _ = strings.Cut(group, "/")
	if t.Stream == "" { // the name was "meta", which is not an account
		t.Account = ""
	}
	return t
}

// candidateSites returns the clusters from which the target's role selects nodes. That is the named cluster
// if there is one, every cluster for "all" and "each" without a domain, and otherwise the clusters
// in the target's JetStream domain.
func (t Target) candidateSites(top cluster.Topology) []cluster.Site {
	if site, ok := top.Site(t.Cluster); ok && t.Cluster != "" {
		return []cluster.Site{site}
	}
	if t.Domain == "" && (t.Role == RoleAll || t.Role == RoleEach) {
		return top.Clusters
	}
	return t.metaGroupSites(top)
}

// metaGroupSites lists the clusters that store the streams of the target's domain.
func (t Target) metaGroupSites(top cluster.Topology) []cluster.Site {
	domain := cmp.Or(t.Domain, leafDomain(top, t.Cluster))
	for _, group := range top.MetaGroups()[1:] { // [0] is the hubs' group
		if group[0].Domain == domain {
			return group
		}
	}
	return top.Hubs()
}

// leafDomain returns the JetStream domain that serves the clients of the named cluster, or "" for
// the hubs' domain. A leaf without a domain uses the domain of the cluster that it connects to.
func leafDomain(top cluster.Topology, name string) string {
	for range top.Clusters { // follow LeafOf, for at most as many hops as there are clusters
		site, _ := top.Site(name)
		switch {
		case site.LeafOf == "":
			return ""
		case site.Domain != "":
			return site.Domain
		}
		name = site.LeafOf
	}
	return ""
}
