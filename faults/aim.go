package faults

import "github.com/unibus/unibus/sut/cluster"

// Target says what a step aims at: nodes by name or by role, or a stream, a consumer or an account.
//
//	n1 n2                   {Nodes: n1, n2}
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
)
