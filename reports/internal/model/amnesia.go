package model

import (
	"cmp"
	"regexp"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// What an outage takes from a node, by the traits that do so.
const (
	losesMemory  = history.FaultEndsProcess | history.FaultFailsDisk
	losesBuffers = semantics.LosesBuffers
	losesCache   = history.FaultLosesUnsynced
	losesDisk    = history.FaultLosesData
)

// An outage is a fault on one node, or its stop, exit or start.
type outage struct {
	Span
	node     string
	traits   history.FaultTraits
	caughtUp int64 // by then its peers have given back what it lost
}

// findOutages takes a node to have caught up once the cluster converges, or has had the time of an election
// without any outage.
func (m *model) findOutages() {
	var busy semantics.Spans
	m.lies = forever
	for _, f := range history.Faults(m.h) {
		during := span(f.Decided, f.Until())
		if f.InForce != 0 && f.Healed == 0 && !f.Action {
			during.To = semantics.Converged(m.h, during.To)
		}
		if impact.Of(f.Kind).Has(impact.FakesSync) {
			m.lies = min(m.lies, f.Decided)
		}
		busy = append(busy, during)
		for _, node := range f.Nodes {
			m.outages = append(m.outages, outage{Span: during, node: node, traits: f.Traits})
		}
	}
	started := map[string]int64{} // next, by node
	for _, e := range slices.Backward(semantics.Restarts(m.h)) {
		traits := history.FaultEndsProcess
		if x, _ := e.Exit(); x.Code != 0 || e.Name == semantics.NodeKilled {
			traits |= history.FaultKills
		} else if e.Name == semantics.NodeWiped {
			traits |= losesDisk
		}
		for _, node := range e.Nodes {
			if e.Name == semantics.NodeStarted {
				started[node] = e.At
			}
			if e.Name != history.NodeExited { // the healing of a fault records no start
				busy = append(busy, span(e.At, cmp.Or(started[node], forever)))
			}
			m.outages = append(m.outages, outage{Span: span(e.At, e.At), node: node, traits: traits})
		}
	}
	busy = busy.Merged()
	for i, o := range m.outages {
		m.outages[i].caughtUp = min(semantics.Converged(m.h, o.To), busy.FirstGap(o.To, semantics.Election).To)
	}
}

// lastOutage returns the last moment of a span at which a node had an outage with one of some traits, or -1.
func (m *model) lastOutage(during Span, traits history.FaultTraits) int64 {
	last := int64(-1)
	for _, o := range m.outages {
		if o.traits.Has(traits) && during.From <= during.To && o.Overlaps(during) {
			last = max(last, min(o.To, during.To))
		}
	}
	return last
}

// amnesias returns the troubled times in which a quorum of a group had outages with some traits, and none had
// caught up in between. The group existed during a span, on some of the holders; nil stands for any nodes.
func (m *model) amnesias(replicas int, holders []string, existed Span, traits history.FaultTraits) (all []Span) {
	hits := slices.DeleteFunc(slices.Clone(m.outages), func(o outage) bool {
		return !o.traits.Has(traits) || !o.Overlaps(existed) || holders != nil && !slices.Contains(holders, o.node)
	})
	for _, last := range hits {
		nodes := map[string]bool{}
		for _, o := range hits {
			if span(o.From, o.caughtUp).Has(last.From) {
				nodes[o.node] = true
			}
		}
		if i := slices.IndexFunc(m.trouble, last.Overlaps); i >= 0 && len(nodes) > replicas/2 {
			all = append(all, m.trouble[i])
		}
	}
	return slices.Compact(all)
}

// forgettings returns the ruptures in which the stream of some calls may lose messages, and break no promise.
func (m *model) forgettings(calls []*call) (all []rupture) {
	holders, clustered := m.placement(calls)
	for _, c := range calls {
		if c.config == nil || c.effect == no {
			continue
		}
		existed := inForce(c, calls)
		add := func(traits history.FaultTraits, reach int64, deletes bool) {
			for _, during := range m.amnesias(c.config.Replicas, holders, existed, traits) {
				all = append(all, rupture{during, forever, during.To, true, deletes, reach})
			}
		}
		async := c.config.PersistMode == "async"
		add(losesDisk, forever, true)
		if c.config.Storage == "memory" {
			add(losesMemory, forever, !clustered) // the meta group creates it again
		}
		if async {
			add(losesBuffers, semantics.WireSpreads, false)
		}
		if async || m.Unsynced || m.lastOutage(since(m.lies), losesCache) >= 0 {
			add(losesCache|losesDisk, m.syncedWithin(), true)
		}
	}
	return all
}

// syncedWithin is how long a write may wait for a periodic sync, without a fault.
func (m *model) syncedWithin() int64 {
	const usual = 2 * time.Minute
	return int64(cmp.Or(m.SyncInterval, usual)) + semantics.Aftermath
}

// inForce returns when the storage and the replicas that a call asks for may have been those of its stream.
func inForce(c *call, calls []*call) Span {
	during := since(c.From)
	for _, o := range calls {
		if o.config == nil || o.effect != yes {
			continue
		}
		deletes := func(d *call) bool {
			return d.api == apiDelete && d.effect != no && d.window().Overlaps(span(min(o.From, c.From), c.latest))
		}
		switch inFiles := c.config.Storage == "memory" && o.config.Storage != "memory"; {
		case inFiles && c.effect == maybe && o.To < c.From && !slices.ContainsFunc(calls, deletes):
			return never // the name was taken
		case inFiles && c.From < o.From && (c.latest < o.From || !slices.ContainsFunc(calls, deletes)):
			during.To = min(during.To, o.To)
		case c.latest < o.From:
			during.To = min(during.To, o.spread)
		}
	}
	return during
}

// movesPeers matches the subjects of requests that give a group other nodes.
var movesPeers = regexp.MustCompile(`MOVE|EVACUATE`)

// placement returns the nodes that have held the stream of some calls, or nil if the answers may not name all.
// It also reports whether a meta group has placed the stream.
func (m *model) placement(calls []*call) (holders []string, clustered bool) {
	known := !slices.ContainsFunc(m.calls, func(c *call) bool { return movesPeers.MatchString(c.Key) }) &&
		!slices.ContainsFunc(history.Faults(m.h), func(f history.FaultRun) bool { return f.Action })
	peers := ""
	for _, c := range calls {
		if c.config == nil || c.effect == no {
			continue
		}
		peers = cmp.Or(peers, c.config.Peers())
		named := 0
		if info, _ := answer[streamInfo](c); info.Cluster != nil && info.Cluster.Leader != "" {
			group := info.Cluster
			holders, named = append(holders, group.Leader), 1+len(group.Replicas)
			for _, r := range group.Replicas {
				holders = append(holders, r.Name)
			}
			clustered = clustered || group.Name != "" && group.Name != group.Leader // a single leaf is its own cluster
		}
		clustered = clustered || c.effect == yes && c.config.Replicas > 1
		known = known && peers == c.config.Peers() && (c.api == apiUpdate || named >= c.config.Replicas)
	}
	if !known {
		return nil, clustered
	}
	return holders, clustered
}

// spares reports whether a rupture cannot take what was written by a time.
func (m *model) spares(r rupture, written int64) bool {
	safe := later(written, r.reach)
	return safe < r.window.From && !m.troubled(span(written, safe))
}

// inherited returns the acknowledged entries of the life before that an amnesia has spared, or a restore
// has brought back.
func (s *stream) inherited() (all []*entry) {
	if s.before == nil {
		return nil
	}
	restored := s.restoredUpTo()
	for _, e := range s.before.entries {
		acknowledged := e.was != nil || e.by != nil && e.by.effect == yes
		if acknowledged && (e.seq <= restored || s.spares(s.past, e.stored.To)) {
			all = append(all, e)
		}
	}
	return all
}

// restoredUpTo returns the last sequence of a snapshot of the life before, if only its restore can have made
// this life. Otherwise it returns 0. A client restores the snapshot that it took last.
func (s *stream) restoredUpTo() uint64 {
	made := slices.DeleteFunc(s.all(), func(c *call) bool { return !c.creates() })
	confirms := func(c *call) bool { // an unfinished restore may leave an empty stream
		return c.api == apiRestored && c.answered != forever && c.code == 0 && c.Invoke > made[0].Invoke
	}
	if len(made) != 1 || made[0].api != apiRestore || s.past.amnesia || !slices.ContainsFunc(s.all(), confirms) {
		return 0
	}
	var snapshot *call
	for _, c := range s.model.calls {
		if c.api == apiSnapshot && c.Client == made[0].Client && c.Invoke < made[0].Invoke {
			snapshot = c
		}
	}
	if r, _ := request[streamInfo](made[0]); r.State != nil && slices.Contains(s.before.calls, snapshot) {
		return r.State.Last
	}
	return 0
}
