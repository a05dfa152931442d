package model

import (
	"regexp"
	"strconv"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds the unstable periods: the times at which a deposed leader or a lagging replica
// may respond. They cover faults, node restarts, leader step-downs and peer changes, each with time
// to recover.
//
// Most rules depend on this. In an unstable period a read may be stale, and an error does not prove
// that a request had no effect. A success still counts: an acked message must not be lost, whenever
// it was acked.
//
// Times are nanoseconds since the start of the run.

// AuditMark is the name of the history mark that begins the last phase of a run, in which the faults
// are over and the clients read everything back.
const AuditMark = "audit"

const clockSlack = semantics.ClockSlack

// changesPeers matches the subjects of requests that change the leader or the peers of a Raft
// group.
var changesPeers = regexp.MustCompile(`STEPDOWN|MOVE|EVACUATE`)

// findUnstablePeriods sets m.unstablePeriods, along with m.auditStart, m.faults and m.clockFaultSpan.
func (m *model) findUnstablePeriods() {
	m.auditStart = forever
	m.clockFaultSpan = never
	if at, ok := m.h.Mark(AuditMark); ok {
		m.auditStart = at
	}
	m.faults = semantics.InstabilityOf(m.h)
	if m.faults.HasClockFault() {
		m.clockFaultSpan = since(m.faults.ClockFaults.From)
	}
	faultPeriods := m.faults.Unmerged
	periods := semantics.Spans(append(faultPeriods, m.peerChanges()...))
	for _, c := range m.calls {
		subject, sentAt := c.Key, c.Invoke
		// Only Failed rules out an effect. A request that timed out may still have caused an election.
		if c.api != apiPublish && c.Outcome != history.Failed && changesPeers.MatchString(subject) {
			periods = append(periods, span(sentAt, sentAt+semantics.Election))
		}
	}
	for i, s := range periods {
		// The harness waits for the cluster before the audit, so earlier instability ends there.
		if s.From < m.auditStart {
			periods[i].To = min(s.To, m.auditStart-1)
		}
	}
	m.unstablePeriods = periods.Merged()
}

// peerChanges returns the periods after configuration updates that may have changed the peers of a
// stream or a consumer.
func (m *model) peerChanges() (all []Span) {
	peers := map[string]string{} // the first requested peerSettings of each stream and consumer
	for _, c := range m.calls {
		key := c.account + " " + c.stream + " " + c.consumer
		requested := c.peerSettings()
		if requested == "" || c.Outcome == history.Failed || c.hasInvalidConfig() {
			continue
		}
		if earlier, known := peers[key]; !known {
			peers[key] = requested
		} else if earlier != requested {
			// It is uncertain which settings apply from now on, so every later request counts as a change.
			peers[key] = ""
			all = append(all, span(c.Invoke, c.Invoke+semantics.Election))
		}
	}
	return all
}

// peerSettings returns the settings in the request that determine which nodes host a stream or a
// consumer, or "" if the request has no configuration.
func (c *call) peerSettings() string {
	if c.config != nil {
		return c.config.Peers()
	}
	if c.api == apiConsumerCreate {
		if r, _ := decodeRequest[consumerRequest](c); r.Config != nil {
			return strconv.Itoa(r.Config.Replicas)
		}
	}
	return ""
}

// unstable reports whether an unstable period overlaps s.
func (m *model) unstable(s Span) bool { return m.unstablePeriods.Overlap(s) }

// afterStableTime returns the earliest time by which, counting from t, the cluster has been stable for the whole of
// the duration d.
func (m *model) afterStableTime(t, d int64) int64 { return m.unstablePeriods.FirstGap(t, d).To }

// propagationDeadline returns the time by which all nodes know what one node knew at t. Propagation
// takes at most [semantics.MaxPropagationDelay], extends to the end of any unstable period that it runs
// into, and finishes before the audit.
func (m *model) propagationDeadline(t int64) int64 {
	end := saturatingAdd(t, semantics.MaxPropagationDelay)
	for _, s := range m.unstablePeriods {
		if s.Overlaps(span(t, end)) {
			end = max(end, s.To)
		}
	}
	if t < m.auditStart {
		return min(end, m.auditStart-1)
	}
	return end
}

// hadWrongClock reports whether a fault has moved the clock of some node.
func (m *model) hadWrongClock() bool { return m.clockFaultSpan != never }
