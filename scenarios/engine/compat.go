package engine

import "github.com/unibus/unibus/sut/cluster"

// AllNodes lists the nodes of a cluster of the default size.
//
// Deprecated: use [Plan.Nodes], which knows the scenario's topology.
func AllNodes() []cluster.NodeID { return (&Plan{}).Nodes() }

// Others lists the nodes of a cluster of the default size, except ids.
//
// Deprecated: use [Plan.Others], which knows the scenario's topology.
func Others(ids ...cluster.NodeID) []cluster.NodeID { return (&Plan{}).Others(ids...) }
