package simulated

import "github.com/unibus/unibus/sut/cluster"

// Nodes is the number of machines for the cluster of a job without a topology.
//
// Deprecated: use [NodesOf] and [HarnessOf].
const Nodes = cluster.DefaultSize
