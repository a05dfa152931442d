package model

import "slices"

// This file handles subject delete markers (ADR-43). With subject_delete_marker_ttl set, the server
// stores a marker when the last message of a subject expires. The marker is a rollup, so it can
// itself remove a message that arrived on the same subject at about that time.
//
// The model replays a run's recorded calls against JetStream's rules. It keeps an entry for each stream sequence, with
// the time spans in which the message may have been stored and removed.

// earliestGeneratedRollups returns, for each entry, the earliest time at which a server-generated rollup can
// remove it. A delete marker requires the removal of a message on the same subject, and the server
// may decide on the marker while the entry is arriving.
//
// An entry that is missing from the result gets the time 0, which allows the removal at any time and so
// cannot cause a false positive.
func (s *stream) earliestGeneratedRollups() map[*entry]int64 {
	schedules := func(c *call) bool { return c.tookEffect != no && c.Wire.Get(scheduleHeader) != "" }
	if s.mayHaveUnknownPast || len(s.upstreamLinks()) > 0 || slices.ContainsFunc(s.allCalls(), schedules) {
		return nil // the stream may have messages on subjects that no request shows
	}
	earliest := map[*entry]int64{}
	// mayBeEmptiedSince holds, by subject, the earliest time at which any replica may have removed a message. The key
	// "" stands for an unknown subject, which could be any.
	mayBeEmptiedSince := map[string]int64{}
	for _, c := range s.unplacedPublishes { // publishes that may have been stored at an unknown sequence
		mayBeEmptiedSince[s.storedSubject(c)] = 0
	}
	for _, e := range s.entries {
		at, ok := mayBeEmptiedSince[e.Subject]
		isEarliest := !ok || e.replicaMayLackSince < at
		if e.publish != nil && isEarliest {
			mayBeEmptiedSince[e.Subject] = e.replicaMayLackSince
		}
		if _, anySubject := mayBeEmptiedSince[""]; !anySubject {
			earliest[e] = mayBeEmptiedSince[e.Subject]
		}
	}
	return earliest
}

// checkDeleteMarkers checks that a delete marker follows wherever only expiry can have emptied a
// subject. The marker expires too, but its sequence stays used, so any later entry that may have
// the subject counts.
func (s *stream) checkDeleteMarkers() {
	final := s.stateInAudit() // the stream info at the end of the run; final.call is nil if there is none
	onlyExpires := func(c *streamConfig) bool {
		return c.MarkerTTL > 0 && !c.HasMirrorOrSources() && !c.RemovesOnAck() && c.MaxMsgs <= 0 && c.MaxBytes <= 0
	}
	stableAudit := final.call != nil && final.call.inStablePeriod
	// A stream that may reject the server's own messages, for example when it is full, may reject the marker.
	if !stableAudit || s.mayHaveUnknownPast || s.mayRejectInternal() || !s.configs.always(wholeRun, onlyExpires) {
		return
	}
	clientRemovalsEnd := s.clientRemovalsEnd()
	for i, e := range s.entries {
		onlyExpiryApplies := e.hasPlainPublish() && e.stored.From >= clientRemovalsEnd
		expired := e.expirySpan.To < final.call.Invoke && !final.contains(e.seq)
		if !onlyExpiryApplies || !expired {
			continue
		}
		// No marker is due if a fault or election may have interfered, or an older message may have outlived e.
		expiresLater := func(o *entry) bool { return o.mayMatch(e.Subject) && o.expirySpan.To > e.expirySpan.To }
		if s.unstable(span(e.stored.From, e.expirySpan.To)) || slices.ContainsFunc(s.entries[:i], expiresLater) {
			continue
		}
		followed := slices.ContainsFunc(s.entries[i+1:], func(o *entry) bool { return o.mayMatch(e.Subject) })
		if !s.require(markerMissing, followed, ops(e.publish, final.call),
			"%v stored no delete marker when sequence %d, the last of its subject, expired.", s, e.seq) {
			return
		}
	}
}

// clientRemovalsEnd returns the time by which all nodes had applied every purge, message deletion and rollup that a
// client may have caused, or 0 if there were none.
func (s *stream) clientRemovalsEnd() (t int64) {
	for _, c := range s.allCalls() {
		removes := c.api == apiPurge || c.api == apiMsgDelete || c.Wire.Get(headerRollup) != ""
		if removes && c.tookEffect != no {
			t = max(t, c.propagatedBy)
		}
	}
	return t
}
