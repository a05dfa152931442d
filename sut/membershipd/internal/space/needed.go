package space

import (
	"fmt"
	"slices"
)

// A Stream says where one is stored.
type Stream struct {
	Account string `json:"account"`
	Name    string `json:"name"`
	Nodes   Nodes  `json:"nodes"`
	Bytes   int64  `json:"bytes,omitempty"` // on the disk of the node that tells
	Vital   bool   `json:"vital,omitempty"` // it must not stop with its node, however few replicas it has
}

// Fragile reports whether a stream stops with any of its nodes.
func (s Stream) Fragile() bool { return len(s.Nodes) < 3 }

func (s Stream) mayStop() bool { return s.Fragile() && !s.Vital }

// withRoom names the nodes that can take the writes of one that steps out.
func withRoom(reports []report) (nodes []string) {
	for _, r := range reports {
		if r.Current && r.Free >= r.ample() {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// needed says why these nodes cannot do without this one, or returns "".
//
// A fragile stream takes no writes on a short node anyway, so it does not hold up the others. But it cannot be purged
// while its node is out. So the node stays if such streams are what fills its volume.
func (c Config) needed(v Volume, streams []Stream, able []string) string {
	others := func(of Nodes) (n int) {
		for _, node := range able {
			if node != c.Node && of.has(node) {
				n++
			}
		}
		return n
	}
	if others(nil) <= c.ClusterSize()/2 {
		return "too few other nodes are up, current and have room"
	}
	var fragile int64
	for _, s := range streams {
		switch {
		case !slices.Contains(s.Nodes, c.Node), others(s.Nodes) > len(s.Nodes)/2:
		case s.mayStop():
			fragile += s.Bytes
		default:
			return fmt.Sprintf("the stream %q needs it", s.Account+"/"+s.Name)
		}
	}
	if fragile > (v.Size-v.Free)/2 {
		return "streams with one or two replicas fill it"
	}
	return ""
}
