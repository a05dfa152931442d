package faults

import (
	"cmp"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Target says what a step aims at: nodes by name or by role, or a stream, a consumer or an account.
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
	Account  string           `json:"account,omitempty"` // as nodes name it
	Domain   string           `json:"domain,omitempty"`  // of the stream; "" for that of the hubs
	Stream   string           `json:"stream,omitempty"`
	Consumer string           `json:"consumer,omitempty"`
	App      string           `json:"app,omitempty"` // an application, or one of its instances
}

// Role is a way to choose nodes.
type Role string

// Roles. Without a stream the first four are about the meta group.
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

	roleFollowers Role = "followers" // all that run; without a stream, those of the meta group
)

func roles() []Role {
	return []Role{RoleLeader, RoleFollower, roleFollowers, RoleReplica, RoleLeaderAndFollower, RoleRandom, RoleMajority,
		RoleMinority, RoleAll, RoleEach}
}

// inRaft reports whether the role is one within a Raft group.
func (r Role) inRaft() bool {
	return r == RoleLeader || r == RoleFollower || r == roleFollowers || r == RoleReplica || r == RoleLeaderAndFollower
}

// String returns the words that [ParseTarget] reads. It is "" for the zero Target.
func (t Target) String() string {
	subject := t.object()
	switch {
	case len(t.Nodes) > 0:
		return strings.Join(cluster.Names(t.Nodes), " ")
	case t.Role != "" && subject != "":
		subject = string(t.Role) + " of " + subject
	case t.Role.inRaft():
		subject = MetaGroup + " " + string(t.Role)
	case t.Role != "":
		subject = string(t.Role)
	case subject == "":
		return cmp.Or(t.Cluster, t.Account, t.App)
	}
	if t.Cluster != "" {
		subject += " in " + t.Cluster
	} else if t.Domain != "" {
		subject += " in domain " + t.Domain
	}
	if t.Account != "" && t.Stream != "" {
		subject += " in account " + t.Account
	}
	return subject
}

// object is "ORDERS", "ORDERS/ship" or "".
func (t Target) object() string {
	if t.Consumer != "" {
		return t.Stream + "/" + t.Consumer
	}
	return t.Stream
}

// Group names the target's Raft group as package observe does: "meta", "ACCOUNT/STREAM" or
// "ACCOUNT/STREAM/CONSUMER", followed by " in DOMAIN" in the domain of a leaf.
func (t Target) Group() string {
	group := MetaGroup
	if t.Stream != "" {
		group = t.Account + "/" + t.object()
	}
	return observe.InDomain(group, t.Domain)
}

// groupTarget is the inverse of [Target.Group].
func groupTarget(role Role, group string) Target {
	t := Target{Role: role}
	group, t.Domain, _ = strings.Cut(group, " in ")
	t.Account, group, _ = strings.Cut(group, "/")
	t.Stream, t.Consumer, _ = strings.Cut(group, "/")
	if t.Stream == "" {
		t.Account = ""
	}
	return t
}

// scope lists the clusters in which a role chooses: the named one, all clusters for "all" and
// "each", and otherwise those of the domain.
func (t Target) scope(top cluster.Topology) []cluster.Site {
	if site, ok := top.Site(t.Cluster); ok && t.Cluster != "" {
		return []cluster.Site{site}
	}
	if t.Domain == "" && (t.Role == RoleAll || t.Role == RoleEach) {
		return top.Clusters
	}
	return t.metaGroup(top)
}

// metaGroup lists the clusters that store the streams of the target's domain.
func (t Target) metaGroup(top cluster.Topology) []cluster.Site {
	domain := cmp.Or(t.Domain, leafDomain(top, t.Cluster))
	for _, group := range top.MetaGroups()[1:] {
		if group[0].Domain == domain {
			return group
		}
	}
	return top.Hubs()
}

// leafDomain is the domain in which a cluster's clients find their streams; "" for that of the
// hubs.
func leafDomain(top cluster.Topology, name string) string {
	for range top.Clusters {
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
