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

// This file decides when a stream is allowed to lose data.
//
// No server can keep data that a quorum of its replicas has lost. So a loss is allowed if faults
// hit a quorum, and none of those nodes could catch up in between. What may be lost depends on the
// fault and on the stream's storage:
//
//	the nodes lost   the stream has          what may be gone
//	their disks      any storage             the stream
//	their power      periodic syncs or       writes since the last sync, including
//	                 persist_mode: async     the creation of the stream
//	their process,   persist_mode: async     writes that were still buffered
//	uncleanly
//	their process    storage: memory         all messages; on a single server, the stream too
//
// For example, an R3 memory stream may lose its messages if n1 and n2 are killed together, but not if n2 is killed a
// minute after n1 has returned.
//
// Disk errors count like an unclean end of the process, because the server may give up its stores. If a disk has only
// pretended to sync, a power failure is treated as with periodic syncs, even if the servers sync every write.
//
// With [Options.NoLoss], none of these losses is allowed. That suits a user who chose the storage and the faults to
// learn whether data survives them. Exploration picks both at random, and looks only for bugs of the server.
//
// Each permitted loss is a discontinuity, which starts a new incarnation, or lifetime, of the stream (see stream.go).
// Messages that were already durable carry over into the new incarnation and are still required.
//
// A call is one recorded request or publish, and its effect is yes, no or maybe (for example after a timeout). An
// unstable period is the time around a fault or an election, in which a deposed leader may respond.

// The fault traits that make a node lose each kind of state.
const (
	losesMemory   = history.FaultEndsProcess | history.FaultFailsDisk // either trait suffices
	losesBuffers  = semantics.LosesBuffers
	losesUnsynced = history.FaultLosesUnsynced
	losesDisk     = history.FaultLosesData
)

// An outage is a fault on one node, or a stop, exit or start of that node.
type outage struct {
	Span
	node       string
	traits     history.FaultTraits
	caughtUpBy int64 // by then, the node has recovered from its peers whatever it lost
}

// findOutages sets m.outages and m.fakeSyncSince. A node counts as caught up once the cluster has
// converged (the harness has seen that all replicas are current), or once [semantics.Election] has passed without an
// outage on any node.
func (m *model) findOutages() {
	faultPeriods := m.addFaultOutages()
	restartPeriods := m.addRestartOutages()
	anyOutage := append(faultPeriods, restartPeriods...).Merged()
	for i, o := range m.outages {
		m.outages[i].caughtUpBy = min(semantics.ConvergedAt(m.h, o.To), anyOutage.FirstGap(o.To, semantics.Election).To)
	}
	m.fakeSyncSince = forever
	for _, f := range history.Faults(m.h) {
		if impact.Of(f.Kind).Has(impact.FakesSync) { // the disk confirms syncs that it has not done
			m.fakeSyncSince = min(m.fakeSyncSince, f.Decided)
		}
	}
}

// addFaultOutages adds an outage for each node of each fault, and returns the periods of the faults.
func (m *model) addFaultOutages() (periods semantics.Spans) {
	for _, f := range history.Faults(m.h) {
		during := span(f.Decided, f.Until())
		// InForce and Healed are the times at which the fault was seen to begin and end, or 0.
		neverSeenHealed := f.InForce != 0 && f.Healed == 0
		if neverSeenHealed && !f.Action { // an operator action needs no healing
			during.To = semantics.ConvergedAt(m.h, during.To)
		}
		periods = append(periods, during)
		for _, node := range f.Nodes {
			m.outages = append(m.outages, outage{Span: during, node: node, traits: f.Traits})
		}
	}
	return periods
}

// addRestartOutages adds an outage for each stop, exit and start of a node. It returns the periods from each stop until
// the node's next start, and the moments of the starts.
func (m *model) addRestartOutages() (periods semantics.Spans) {
	nextStart := map[string]int64{} // by node; the loop runs backward in time
	for _, e := range slices.Backward(semantics.Restarts(m.h)) {
		traits := history.FaultEndsProcess
		if exit, _ := e.Exit(); exit.Code != 0 || e.Name == semantics.NodeKilled {
			traits |= history.FaultKills
		} else if e.Name == semantics.NodeWiped {
			traits |= losesDisk
		}
		for _, node := range e.Nodes {
			if e.Name == semantics.NodeStarted {
				nextStart[node] = e.At
			}
			// An exit is not paired with a start, because healing a fault records no start event.
			if e.Name != history.NodeExited {
				periods = append(periods, span(e.At, cmp.Or(nextStart[node], forever)))
			}
			m.outages = append(m.outages, outage{Span: span(e.At, e.At), node: node, traits: traits})
		}
	}
	return periods
}

// lastOutage returns the last moment in the span at which some node had an outage with any of the
// traits, or -1.
func (m *model) lastOutage(during Span, traits history.FaultTraits) int64 {
	last := int64(-1)
	for _, o := range m.outages {
		if o.traits.Has(traits) && during.From <= during.To && o.Overlaps(during) {
			last = max(last, min(o.To, during.To))
		}
	}
	return last
}

// quorumOutages returns the unstable periods in which a quorum of a Raft group had outages with any
// of the traits, without time to catch up in between. The group has the given number of replicas,
// and existed during the given span. holders lists the nodes that may have hosted it; nil means any
// node.
func (m *model) quorumOutages(replicas int, holders []string, existed Span,
	traits history.FaultTraits) (periods []Span) {
	relevant := slices.DeleteFunc(slices.Clone(m.outages), func(o outage) bool {
		onOtherNode := holders != nil && !slices.Contains(holders, o.node)
		return !o.traits.Has(traits) || !o.Overlaps(existed) || onOtherNode
	})
	for _, latest := range relevant {
		behind := map[string]bool{} // the nodes that had not caught up when latest began
		for _, o := range relevant {
			if span(o.From, o.caughtUpBy).Has(latest.From) {
				behind[o.node] = true
			}
		}
		isQuorum := len(behind) > replicas/2
		if i := slices.IndexFunc(m.unstablePeriods, latest.Overlaps); i >= 0 && isQuorum {
			periods = append(periods, m.unstablePeriods[i])
		}
	}
	return slices.Compact(periods)
}

// permittedLosses returns the discontinuities in which a stream may lose data without breaking a
// guarantee, given all calls to that stream name.
func (m *model) permittedLosses(calls []*call) (losses []discontinuity) {
	if m.NoLoss {
		return nil
	}
	holders, clustered := m.placement(calls)
	for _, c := range calls {
		// Only a call that creates, updates or restores the stream has a config.
		if c.config == nil || c.tookEffect == no {
			continue
		}
		existed := configActiveSpan(c, calls)
		// allow permits a loss whenever outages with the traits hit a quorum. Its lossWindow is the age of the
		// oldest write that can be lost.
		allow := func(traits history.FaultTraits, loss discontinuity) {
			for _, during := range m.quorumOutages(c.config.Replicas, holders, existed, traits) {
				loss.window = during
				loss.confirmedAt = forever
				loss.propagatedBy = during.To
				loss.dataLoss = true
				losses = append(losses, loss)
			}
		}
		async := c.config.PersistMode == "async"
		allow(losesDisk, discontinuity{lossWindow: forever, mayDeleteStream: true})
		if c.config.Storage == "memory" {
			// In a cluster, the meta group recreates the stream.
			allow(losesMemory, discontinuity{lossWindow: forever, mayDeleteStream: !clustered})
		}
		if async {
			// Buffered writes are no older than MaxPropagationDelay, the time that a change may take to reach all nodes.
			allow(losesBuffers, discontinuity{lossWindow: semantics.MaxPropagationDelay})
		}
		mayHaveIgnoredSyncs := m.lastOutage(since(m.fakeSyncSince), losesUnsynced) >= 0
		// m.Unsynced means that the servers acknowledge writes before they sync them.
		if async || m.Unsynced || mayHaveIgnoredSyncs {
			allow(losesUnsynced|losesDisk, discontinuity{lossWindow: m.maxSyncDelay(), mayDeleteStream: true})
		}
	}
	return losses
}

// maxSyncDelay returns how long a write may have to wait for a periodic sync, in the absence of
// faults.
func (m *model) maxSyncDelay() int64 {
	const defaultSyncInterval = 2 * time.Minute
	return int64(cmp.Or(m.SyncInterval, defaultSyncInterval)) + semantics.Aftermath
}

// configActiveSpan returns when the storage type and the replica count requested by c may have
// applied to the stream. calls holds all calls to that stream name. A call cannot take effect after its effectDeadline,
// and is known to all nodes by its propagatedBy.
func configActiveSpan(c *call, calls []*call) Span {
	during := since(c.applied.From)
	for _, other := range calls {
		if other.config == nil || other.tookEffect != yes {
			continue
		}
		mayDeleteBetween := func(d *call) bool {
			return d.api == apiDelete && d.tookEffect != no &&
				d.window().Overlaps(span(min(other.applied.From, c.applied.From), c.effectDeadline))
		}
		// A stream's storage type is immutable. So a confirmed file stream rules out the memory
		// stream that c requested, unless a deletion may have come between them.
		storageConflict := c.config.Storage == "memory" && other.config.Storage != "memory"
		ruledOut := storageConflict && !slices.ContainsFunc(calls, mayDeleteBetween)
		otherSentLater := c.applied.From < other.applied.From
		otherAppliedLater := c.effectDeadline < other.applied.From
		switch {
		case ruledOut && c.tookEffect == maybe && other.applied.Before(c.applied):
			return never // the name was already in use
		case otherSentLater && (ruledOut || storageConflict && otherAppliedLater):
			during.To = min(during.To, other.applied.To) // the later request found or made a file stream
		case otherAppliedLater:
			during.To = min(during.To, other.propagatedBy) // other replaced the configuration
		}
	}
	return during
}

// movesPeers matches the subjects of requests that move a Raft group to other nodes.
var movesPeers = regexp.MustCompile(`MOVE|EVACUATE`)

// placement returns the nodes that have hosted a stream, given all calls to that stream name.
// holders is nil if the responses may not name every such node. clustered reports whether a meta
// group placed the stream.
func (m *model) placement(calls []*call) (holders []string, clustered bool) {
	// A move or an operator action may put the stream on nodes that no response names.
	complete := !slices.ContainsFunc(m.calls, func(c *call) bool { return movesPeers.MatchString(c.Key) }) &&
		!slices.ContainsFunc(history.Faults(m.h), func(f history.FaultRun) bool { return f.Action })
	firstPeerSettings := "" // the replica count and the placement of the first request
	for _, c := range calls {
		if c.config == nil || c.tookEffect == no {
			continue
		}
		firstPeerSettings = cmp.Or(firstPeerSettings, c.config.Peers())
		namedPeers := 0
		if info, _ := decodeResponse[streamInfo](c); info.Cluster != nil && info.Cluster.Leader != "" {
			group := info.Cluster
			holders = append(holders, group.Leader)
			namedPeers = 1 + len(group.Replicas)
			for _, r := range group.Replicas {
				holders = append(holders, r.Name)
			}
			// A standalone leaf node reports its own name as the cluster name.
			clustered = clustered || group.Name != "" && group.Name != group.Leader
		}
		clustered = clustered || c.tookEffect == yes && c.config.Replicas > 1
		mayHaveMoved := c.config.Peers() != firstPeerSettings
		peersUnnamed := c.api != apiUpdate && namedPeers < c.config.Replicas
		if mayHaveMoved || peersUnnamed {
			complete = false
		}
	}
	if !complete {
		return nil, clustered
	}
	return holders, clustered
}

// staysOnOneNode reports whether the stream has only ever had one replica, on one node.
func (s *stream) staysOnOneNode() bool {
	confirmed := slices.ContainsFunc(s.calls, (*call).confirmsCreation) // only a response shows whether it is clustered
	if !confirmed || s.configs.ever(wholeRun, func(x *streamConfig) bool { return x.Replicas > 1 }) {
		return false
	}
	holders, clustered := s.placement(s.allCalls())
	return !clustered || holders != nil
}

// wasDurableBefore reports whether a write that was made by the given time had become durable before
// discontinuity d. The write's whole loss window must have been stable.
func (m *model) wasDurableBefore(d discontinuity, written int64) bool {
	safe := saturatingAdd(written, d.lossWindow)
	return safe < d.window.From && !m.unstable(span(written, safe))
}

// inheritedEntries returns the previous incarnation's acknowledged entries that this incarnation
// must also have had, because they were durable before a data loss or were restored from a
// snapshot.
func (s *stream) inheritedEntries() (entries []*entry) {
	if s.prev == nil {
		return nil
	}
	restored := s.restoredUpTo()
	for _, e := range s.prev.entries {
		acknowledged := e.inheritedFrom != nil || e.wasAcked()
		if acknowledged && (e.seq <= restored || s.wasDurableBefore(s.startedBy, e.stored.To)) {
			entries = append(entries, e)
		}
	}
	return entries
}

// restoredUpTo returns the last sequence in the snapshot from which this incarnation was restored.
// It returns 0 unless a confirmed restore of the previous incarnation is the only call that can
// have created the stream. It relies on each client restoring the snapshot that it took last.
func (s *stream) restoredUpTo() uint64 {
	creations := slices.DeleteFunc(s.allCalls(), func(c *call) bool { return !c.mayCreateStream() })
	confirms := func(c *call) bool { // an unfinished restore may leave an empty stream
		return c.api == apiRestoreDone && c.answeredAt != forever && c.errCode == 0 && c.Invoke > creations[0].Invoke
	}
	onlyRestored := len(creations) == 1 && creations[0].api == apiRestore
	if !onlyRestored || s.startedBy.dataLoss || !slices.ContainsFunc(s.allCalls(), confirms) {
		return 0
	}
	var snapshot *call
	for _, c := range s.model.calls {
		if c.api == apiSnapshot && c.Client == creations[0].Client && c.Invoke < creations[0].Invoke {
			snapshot = c
		}
	}
	if r, _ := decodeRequest[streamInfo](creations[0]); r.State != nil && slices.Contains(s.prev.calls, snapshot) {
		return r.State.Last
	}
	return 0
}
