package model

import (
	"regexp"
	"strconv"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Audit is the name of the mark at which the clients begin to read everything back.
const Audit = "audit"

const clockSlack = semantics.ClockSlack

// changesPeers matches the subjects of requests that change the leader or the peers of a group.
var changesPeers = regexp.MustCompile(`STEPDOWN|MOVE|EVACUATE`)

// findTrouble finds the times in which deposed leaders and lagging replicas may answer.
func (m *model) findTrouble() {
	m.audit, m.clocks = forever, never
	if at, ok := m.h.Mark(Audit); ok {
		m.audit = at
	}
	m.faults = semantics.TroubleOf(m.h)
	if m.faults.Clocks.To != 0 {
		m.clocks = since(m.faults.Clocks.From)
	}
	all := semantics.Spans(append(m.faults.Each, m.rescalings()...))
	for _, c := range m.calls {
		if c.api != apiPublish && c.Outcome != history.Failed && changesPeers.MatchString(c.Key) {
			all = append(all, span(c.Invoke, c.Invoke+semantics.Election))
		}
	}
	for i, s := range all {
		if s.From < m.audit { // the harness has waited for the cluster
			all[i].To = min(s.To, m.audit-1)
		}
	}
	m.trouble = all.Merged()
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
			all = append(all, span(c.Invoke, c.Invoke+semantics.Election))
		}
	}
	return all
}

// peers is all in a request that decides which nodes hold a stream or a consumer, or "".
func (c *call) peers() string {
	if c.config != nil {
		return c.config.Peers()
	}
	if c.api == apiConsumerCreate {
		if r, _ := request[consumerRequest](c); r.Config != nil {
			return strconv.Itoa(r.Config.Replicas)
		}
	}
	return ""
}

// troubled reports whether a fault, an election or their aftermath overlaps a span.
func (m *model) troubled(s Span) bool { return m.trouble.Overlap(s) }

// settled returns when all nodes know what one of them knew at t.
func (m *model) settled(t int64) int64 {
	end := later(t, semantics.WireSpreads)
	for _, s := range m.trouble {
		if s.Overlaps(span(t, end)) {
			end = max(end, s.To)
		}
	}
	if t < m.audit {
		return min(end, m.audit-1)
	}
	return end
}

// hadWrongClock reports whether a fault has moved the clock of some node.
func (m *model) hadWrongClock() bool { return m.clocks != never }
