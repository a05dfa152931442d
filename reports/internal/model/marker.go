package model

import "slices"

// exposedToRollUps returns from when on a roll-up that the server made may remove each entry. A delete marker
// needs the removal of another message of its subject, which may be decided while the entry arrives.
func (s *stream) exposedToRollUps() map[*entry]int64 {
	schedules := func(c *call) bool { return c.effect != no && c.Wire.Get(scheduleHeader) != "" }
	if s.inherits || len(s.links()) > 0 || slices.ContainsFunc(s.all(), schedules) {
		return nil // it has messages whose subjects no request shows
	}
	exposed, emptied := map[*entry]int64{}, map[string]int64{}
	for _, c := range s.unplaced {
		emptied[s.storedSubject(c)] = 0
	}
	for _, e := range s.entries {
		if at, ok := emptied[e.Subject]; e.by != nil && (!ok || e.excused < at) {
			emptied[e.Subject] = e.excused
		}
		if _, anywhere := emptied[""]; !anywhere {
			exposed[e] = emptied[e.Subject]
		}
	}
	return exposed
}

// judgeMarkers demands a delete marker for each subject that only expiry can have emptied. A marker expires
// too, but its sequence stays used.
func (s *stream) judgeMarkers() {
	final := s.inventory()
	onlyExpires := func(c *streamConfig) bool {
		return c.MarkerTTL > 0 && !c.Copies() && !c.Consumes() && c.MaxMsgs <= 0 && c.MaxBytes <= 0
	}
	if final.call == nil || !final.call.calm || s.inherits || s.refuses() || !s.configs.always(always, onlyExpires) {
		return
	}
	removals := int64(0) // until when a client may have removed messages
	for _, c := range s.all() {
		if c.effect != no && (c.api == apiPurge || c.api == apiMsgDelete || c.Wire.Get(headerRollup) != "") {
			removals = max(removals, c.spread)
		}
	}
	for i, e := range s.entries {
		stays := func(o *entry) bool { return o.mayMatch(e.Subject) && o.expires.To > e.expires.To }
		if e.by == nil || e.by.interpreted || e.stored.From < removals || e.expires.To >= final.call.Invoke ||
			final.contains(e.seq) || s.troubled(span(e.stored.From, e.expires.To)) || slices.ContainsFunc(s.entries[:i], stays) {
			continue
		}
		followed := slices.ContainsFunc(s.entries[i+1:], func(o *entry) bool { return o.mayMatch(e.Subject) })
		if !s.demand(markerMissing, followed, ops(e.by, final.call),
			"%v stored no delete marker when sequence %d, the last of its subject, expired.", s, e.seq) {
			return
		}
	}
}
