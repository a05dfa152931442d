package plan

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/workload"
)

// checkCycles is part of a plan's validation, before any cluster starts. It reports the first stream that would mirror
// or source its own messages, directly or through other streams. It adds the streams to a graph one at a time, so the
// mistake points at the stream that closes the cycle.
func (p Plan) checkCycles(ms *Mistakes) {
	origins := map[objectID][]objectID{} // for each stream so far, the streams that it copies from
	for i, o := range p.Objects {
		self := p.identity(o) // its account, JetStream domain and name
		origins[self] = p.origins(o)
		visited := map[objectID]bool{}
		leadsBack := func(origin objectID) bool { return reaches(origins, origin, self, visited) }
		if at := slices.IndexFunc(origins[self], leadsBack); at >= 0 {
			ms.add(InObjects, i, fmt.Errorf("%s would copy its own messages from %s: remove a mirror or a source of "+
				"this cycle", o.Stream, origins[self][at].path))
			return
		}
	}
}

// reaches reports whether edges has a path between from and to. It skips the streams in visited, and adds to that set.
func reaches(edges map[objectID][]objectID, from, to objectID, visited map[objectID]bool) bool {
	if from == to {
		return true
	}
	if visited[from] {
		return false
	}
	visited[from] = true
	return slices.ContainsFunc(edges[from], func(next objectID) bool { return reaches(edges, next, to, visited) })
}

// origins returns the identities of the streams that o mirrors or sources. It omits sources that have a filter or a
// subject transform, or that are external, because those can form a legitimate cycle. nats-server's own check, in
// checkStreamCfgLocked, skips external sources, and allows a cycle whose filter matches none of the stream's subjects.
func (p Plan) origins(o workload.Object) (ids []objectID) {
	c := o.StreamConfig
	self := p.identity(o)
	if c == nil { // o is a consumer
		return nil
	}
	if m := c.Mirror; m != nil && m.External == nil {
		ids = append(ids, objectID{account: self.account, domain: self.domain, path: m.Name})
	}
	// An external mirror counts if its API prefix names the JetStream domain of one of the plan's clusters.
	for _, site := range p.Topology.Clusters {
		if m := c.Mirror; m != nil && m.External != nil && m.External.APIPrefix == "$JS."+site.Domain+".API" {
			ids = append(ids, p.identity(workload.Object{Account: o.Account, Cluster: site.Name, Stream: m.Name}))
		}
	}
	for _, s := range c.Sources {
		if s.External == nil && s.FilterSubject == "" && len(s.SubjectTransforms) == 0 {
			ids = append(ids, objectID{account: self.account, domain: self.domain, path: s.Name})
		}
	}
	return ids
}
