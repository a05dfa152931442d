package space

import (
	"fmt"
	"slices"
)

// This file decides whether a node that is short of disk space may "step out", that is, stop its server until it has
// room again. It may if the other nodes keep a quorum without it. For example, with three nodes, both others must be
// caught up and have ample space, which is 5/4 of their disk's reserve (volume.go).

// A Stream describes a stream's placement and size.
type Stream struct {
	Account string `json:"account"`
	Name    string `json:"name"`
	Nodes   Nodes  `json:"nodes"`
	Bytes   int64  `json:"bytes,omitempty"` // size on the reporting node
	Vital   bool   `json:"vital,omitempty"` // must stay available, however few replicas it has
}

// NeedsAllNodes reports whether the stream loses its quorum when any one of its nodes stops.
func (s Stream) NeedsAllNodes() bool { return len(s.Nodes) < 3 }

// mayStop reports whether a node may step out even though that makes the stream unavailable.
func (s Stream) mayStop() bool { return s.NeedsAllNodes() && !s.Vital }

// nodesWithRoom returns the nodes that are caught up and have ample space, and so can carry on when a node steps out.
func nodesWithRoom(reports []report) (nodes []string) {
	for _, r := range reports {
		if r.CaughtUp && r.Free >= r.ampleLevel() {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// whyNeeded returns the reason why this node cannot step out, or "" if it can. v is this node's volume, and available
// lists the nodes that can be relied on. Those nodes must form a quorum of the cluster, and of each stream on this
// node.
//
// Streams that need all their nodes are exempt unless they are vital. They accept no writes while one of their nodes is
// short of space anyway, so they should not block the other streams. But they cannot be purged while their node is out,
// so the node stays if they account for more than half of its used space.
func (c Config) whyNeeded(v Volume, streams []Stream, available []string) string {
	countOthers := func(among Nodes) (n int) {
		for _, node := range available {
			if node != c.Node && among.has(node) {
				n++
			}
		}
		return n
	}
	if countOthers(nil /* all nodes */) <= c.ClusterSize()/2 {
		return "too few other nodes are up, current and have room"
	}
	var fragileBytes int64
	for _, s := range streams {
		switch {
		case !slices.Contains(s.Nodes, c.Node), countOthers(s.Nodes) > len(s.Nodes)/2:
			// The stream does not depend on this node.
		case s.mayStop():
			fragileBytes += s.Bytes
		default:
			return fmt.Sprintf("the stream %q needs it", s.Account+"/"+s.Name)
		}
	}
	if fragileBytes > (v.Size-v.Free)/2 {
		return "streams with one or two replicas fill it"
	}
	return ""
}
