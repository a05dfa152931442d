package model

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Audit is the name of the mark at which the clients begin to read everything back.
const Audit = "audit"

const (
	// spreads is how long a change takes to reach all replicas, without a fault.
	spreads = int64(time.Second)
	// aftermath is how long a fault may disturb clients once the cluster has converged.
	aftermath = int64(5 * time.Second)
	// election is how long a group may be in disorder after a request has changed its leader or peers.
	election = int64(15 * time.Second)
	// clockSlack is how much the clocks of clients and nodes may differ without a fault.
	clockSlack = int64(100 * time.Millisecond)
)

// changesPeers matches the subjects of requests that change the leader or the peers of a group.
var changesPeers = regexp.MustCompile(`STEPDOWN|MOVE|EVACUATE`)

// findTrouble finds the times in which deposed leaders and lagging replicas may answer.
func (m *model) findTrouble() {
	m.audit, m.clocks = forever, never
	if at, ok := m.h.Mark(Audit); ok {
		m.audit = at
	}
	var all []Span
	for _, f := range history.Faults(m.h) {
		all = append(all, Span{f.Decided, m.recovered(f.Until())})
		if strings.Contains(f.Name, "clock") {
			m.clocks = since(min(m.clocks.From, f.Decided))
		}
	}
	for _, c := range m.calls {
		if c.api != apiPublish && c.Outcome != history.Failed && changesPeers.MatchString(c.Key) {
			all = append(all, Span{c.Invoke, c.Invoke + election})
		}
	}
	m.addTrouble(slices.Concat(all, m.restarts(), m.rescalings()))
}

// restarts are the times around the stops and starts of nodes while clients worked.
func (m *model) restarts() (all []Span) {
	work := Span{forever, 0}
	for _, c := range m.calls {
		work = Span{min(work.From, c.Invoke), max(work.To, c.Invoke, c.Complete)}
	}
	for i := range m.h.Events {
		e := &m.h.Events[i]
		if e.Kind != "node" || e.Name == history.NodeWatched || e.Name == history.NodeMayExit ||
			!work.overlaps(Span{e.At, e.At}) {
			continue
		}
		from := e.At - spreads
		if strings.HasPrefix(e.Name, "stopped") && !strings.HasSuffix(e.Name, "SIGKILL") { // it sent its clients away
			from = e.At - aftermath
		}
		all = append(all, Span{from, m.recovered(e.At)})
	}
	return all
}

// addTrouble merges spans. Those that began before the audit end with it.
func (m *model) addTrouble(all []Span) {
	slices.SortFunc(all, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range all {
		if s.From < m.audit {
			s.To = min(s.To, m.audit-1)
		}
		if n := len(m.trouble); n > 0 && m.trouble[n-1].overlaps(s) {
			m.trouble[n-1].To = max(m.trouble[n-1].To, s.To)
		} else {
			m.trouble = append(m.trouble, s)
		}
	}
}

// rescalings are the times after edits that may have changed the peers of a stream or a consumer.
func (m *model) rescalings() (all []Span) {
	peers := map[string]string{}
	for _, c := range m.calls {
		key, now := c.account+" "+c.stream+" "+c.consumer, c.peers()
		if now == "" || c.Outcome == history.Failed || c.invalid() {
			continue
		}
		if was, known := peers[key]; !known {
			peers[key] = now
		} else if was != now {
			peers[key] = "" // several
			all = append(all, Span{c.Invoke, c.Invoke + election})
		}
	}
	return all
}

// peers is all in a request that decides which nodes hold a stream or a consumer, or "".
func (c *call) peers() string {
	if c.config != nil {
		return c.config.peers()
	}
	if c.api == apiConsumerCreate {
		if r, _ := request[consumerRequest](c); r.Config != nil {
			return strconv.Itoa(r.Config.Replicas)
		}
	}
	return ""
}

// recovered returns when a fault that ended at t has certainly stopped disturbing clients.
func (m *model) recovered(t int64) int64 {
	for i := range m.h.Events {
		if e := &m.h.Events[i]; e.At >= t {
			if c, ok := e.Convergence(); ok && c.OK {
				return e.At + aftermath
			}
		}
	}
	return forever
}

// troubled reports whether a fault, an election or their aftermath overlaps a span.
func (m *model) troubled(s Span) bool { return slices.ContainsFunc(m.trouble, s.overlaps) }

// settled returns when all nodes know what one of them knew at t.
func (m *model) settled(t int64) int64 {
	end := later(t, spreads)
	for _, s := range m.trouble {
		if s.overlaps(Span{t, end}) {
			end = max(end, s.To)
		}
	}
	if t < m.audit {
		return min(end, m.audit-1)
	}
	return end
}

// calmFor returns the first span from t on that has a length and no trouble.
func (m *model) calmFor(t, length int64) Span {
	for _, s := range m.trouble {
		if s.overlaps(Span{t, later(t, length)}) {
			t = later(s.To, 1)
		}
	}
	return Span{t, later(t, length)}
}

// Parts of the names of events in which a node loses something.
var (
	losesDisk   = []string{"wipe", "damage", "wrong-disk", "lying-fsync", "peer-remove", "remove-node"}
	losesCache  = []string{"power", "torn-write", "crash"}
	losesMemory = slices.Concat(losesCache,
		[]string{"kill", "stop", "start", "exited", "lame-duck", "upgrade", "rollout", "error", "full"})
)

// events returns the faults and the events of nodes within a span whose name has one of the verbs.
func (m *model) events(during Span, verbs []string) (all []*history.Event) {
	for i := range m.h.Events {
		e := &m.h.Events[i]
		if (e.Kind == "fault" && e.Stage != history.StageOthers || e.Kind == "node") &&
			during.overlaps(Span{e.At, e.At}) &&
			slices.ContainsFunc(verbs, func(verb string) bool { return strings.Contains(e.Name, verb) }) {
			all = append(all, e)
		}
	}
	return all
}

// amnesias returns the troubled times in which a stream may lose messages without breaking a
// promise: a majority of its replicas lost their memory, their unsynced writes or their disks.
func (m *model) amnesias(c *streamConfig) (all []Span) {
	forgets := losesDisk
	if c.Storage == "memory" || c.PersistMode == "async" {
		forgets = slices.Concat(losesDisk, losesMemory)
	} else if m.Unsynced {
		forgets = slices.Concat(losesDisk, losesCache)
	}
	for _, during := range m.trouble {
		nodes := map[string]bool{}
		for _, e := range m.events(during, forgets) {
			for _, n := range e.Nodes {
				nodes[n] = true
			}
		}
		if 2*len(nodes) >= c.Replicas {
			all = append(all, during)
		}
	}
	return all
}
