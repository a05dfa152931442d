package model

import "slices"

// This file handles subject delete markers (ADR-43). With subject_delete_marker_ttl set, the server
// stores a marker when the last message of a subject expires. The marker is a rollup, so it can
// itself remove a message that arrived on the same subject at about that time.

// markerExposure returns, for each entry, the earliest time at which a server-generated rollup can
// remove it. A delete marker requires the removal of a message on the same subject, and the server
// may decide on the marker while the entry is arriving.
//
// An entry that is missing from the result is exposed from time 0, which is the safe default.
func (s *stream) markerExposure() map[*entry]int64 {
	schedules := func(c *call) bool { return c.effect != no && c.Wire.Get(scheduleHeader) != "" }
	if s.mayInherit || len(s.links()) > 0 || slices.ContainsFunc(s.allCalls(), schedules) {
		return nil // the stream may have messages on subjects that no request shows
	}
	exposedSince := map[*entry]int64{}
	mayBeEmptiedSince := map[string]int64{}
	for _, c := range s.unplaced {
		mayBeEmptiedSince[s.storedSubject(c)] = 0
	}
	for _, e := range s.entries {
		if at, ok := mayBeEmptiedSince[e.Subject]; e.publish != nil && (!ok || e.mayLackSince < at) {
			mayBeEmptiedSince[e.Subject] = e.mayLackSince
		}
		if _, anySubject := mayBeEmptiedSince[""]; !anySubject {
			exposedSince[e] = mayBeEmptiedSince[e.Subject]
		}
	}
	return exposedSince
}

// checkDeleteMarkers checks that a delete marker follows wherever only expiry can have emptied a
// subject. The marker expires too, but its sequence stays used, so any later entry that may have
// the subject counts.
func (s *stream) checkDeleteMarkers() {
	final := s.auditInventory()
	onlyExpires := func(c *streamConfig) bool {
		return c.MarkerTTL > 0 && !c.Copies() && !c.Consumes() && c.MaxMsgs <= 0 && c.MaxBytes <= 0
	}
	if final.call == nil || !final.call.stable || s.mayInherit || s.mayRejectInternal() ||
		!s.configs.always(wholeRun, onlyExpires) {
		return
	}
	clientRemovalsEnd := int64(0) // until when a client may have removed messages
	for _, c := range s.allCalls() {
		if c.effect != no && (c.api == apiPurge || c.api == apiMsgDelete || c.Wire.Get(headerRollup) != "") {
			clientRemovalsEnd = max(clientRemovalsEnd, c.propagatedBy)
		}
	}
	for i, e := range s.entries {
		expiresLater := func(o *entry) bool { return o.mayMatch(e.Subject) && o.expires.To > e.expires.To }
		plain := e.publish != nil && !e.publish.special
		expired := e.stored.From >= clientRemovalsEnd && e.expires.To < final.call.Invoke && !final.contains(e.seq)
		if !plain || !expired || s.unstable(span(e.stored.From, e.expires.To)) ||
			slices.ContainsFunc(s.entries[:i], expiresLater) {
			continue
		}
		followed := slices.ContainsFunc(s.entries[i+1:], func(o *entry) bool { return o.mayMatch(e.Subject) })
		if !s.require(markerMissing, followed, ops(e.publish, final.call),
			"%v stored no delete marker when sequence %d, the last of its subject, expired.", s, e.seq) {
			return
		}
	}
}
