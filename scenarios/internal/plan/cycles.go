package plan

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/workload"
)

// checkCycles reports the first stream that would mirror or source its own messages, directly or through other streams.
// It adds the streams to a graph one at a time, so the mistake points at the stream that closes the cycle.
func (p Plan) checkCycles(ms *Mistakes) {
	origins := map[[3]string][][3]string{}
	for i, o := range p.Objects {
		self := p.identity(o)
		origins[self] = p.origins(o)
		seen := map[[3]string]bool{}
		var leadsBack func([3]string) bool
		leadsBack = func(id [3]string) bool {
			visited := seen[id]
			seen[id] = true
			return id == self || !visited && slices.ContainsFunc(origins[id], leadsBack)
		}
		if at := slices.IndexFunc(origins[self], leadsBack); at >= 0 {
			ms.add(InObjects, i, fmt.Errorf("%s would copy its own messages from %s: remove a mirror or a source of "+
				"this cycle", o.Stream, origins[self][at][2]))
			return
		}
	}
}

// origins returns the identities of the streams that o mirrors or sources. It omits sources that have a filter or a
// subject transform, or that are external, because nats-server allows those to form a cycle.
func (p Plan) origins(o workload.Object) (ids [][3]string) {
	c, self := o.StreamConfig, p.identity(o)
	if c == nil {
		return nil
	}
	if m := c.Mirror; m != nil && m.External == nil {
		ids = append(ids, [3]string{self[0], self[1], m.Name})
	}
	for _, site := range p.Topology.Clusters {
		if m := c.Mirror; m != nil && m.External != nil && m.External.APIPrefix == "$JS."+site.Domain+".API" {
			ids = append(ids, p.identity(workload.Object{Account: o.Account, Cluster: site.Name, Stream: m.Name}))
		}
	}
	for _, s := range c.Sources {
		if s.External == nil && s.FilterSubject == "" && len(s.SubjectTransforms) == 0 {
			ids = append(ids, [3]string{self[0], self[1], s.Name})
		}
	}
	return ids
}
