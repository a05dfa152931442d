package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// placement lists the nodes to which a stream or consumer is assigned, and which of them are down.
type placement struct{ nodes, down []string }

// set fills p from a Raft group's peers, reusing p's slices. The peers and self arguments are Raft peer IDs, while up
// is keyed by node name.
func (p *placement) set(js source, peers []string, self string, up map[string]bool) {
	p.nodes, p.down = p.nodes[:0], p.down[:0]
	for _, id := range peers {
		name := js.NodeName(id)
		p.nodes = append(p.nodes, name)
		if id != self && !up[name] {
			p.down = append(p.down, name)
		}
	}
}

func (p *placement) noQuorum() bool { return len(p.nodes)-len(p.down) <= len(p.nodes)/2 }

// describeOutage describes which nodes are down.
func (p *placement) describeOutage() string {
	if len(p.nodes) == 1 {
		return "its only node " + p.nodes[0] + " is down"
	}
	return fmt.Sprintf("%d of its %d nodes %s down: %s", len(p.down), len(p.nodes),
		english.PluralWord(len(p.down), "is", "are"), joinSorted(p.down))
}

// describeReplication describes how many of the assigned replicas are voters.
func (p *placement) describeReplication(voters int) string {
	if voters < len(p.nodes) {
		return fmt.Sprintf("%d of %d replicas %s filled", voters, len(p.nodes), english.PluralWord(voters, "is", "are"))
	}
	return fmt.Sprintf("R%d on %s", voters, joinSorted(p.nodes))
}

func joinSorted(names []string) string {
	return strings.Join(slices.Sorted(slices.Values(names)), ", ")
}
