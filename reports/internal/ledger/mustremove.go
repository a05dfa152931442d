package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides when a message must have been removed, so that a stream that still has it is in
// violation. It is the counterpart of mayremove.go: when in doubt, the message may stay.

// Deleted reports whether an entry was certainly in the stream when the stream was deleted, and no
// restore can have brought it back.
func (s *Stream) Deleted(e *Entry) bool {
	restored := slices.ContainsFunc(s.changes, func(c history.Change) bool {
		unsure := !s.tookEffectPromptly(c) // a fault may have lost the response that has LastSeq
		return c.Kind == history.ChangeRestored && c.To >= e.From && (unsure || e.Seq <= c.LastSeq)
	})
	return e.Link == nil && e.Once && !restored && slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangeDeleted && c.Seen && e.To < c.From
	})
}

// Purged reports whether a purge of the last incarnation has certainly removed an entry.
func (s *Stream) Purged(e *Entry) bool {
	resets := s.resets()
	if e.Subject == "" || e.Epoch != len(resets) {
		return false
	}
	for c := range s.purged.of(e) {
		ofLastStream := len(resets) == 0 || resets[len(resets)-1].To < c.To
		if ofLastStream && c.Seen && e.Seq <= c.SureSeq && c.Removes(e.Seq, e.Subject) {
			return true
		}
	}
	return false
}

// Consumed reports whether retention must have removed an entry before the read-back. In a work
// queue, a consumer must have finished with it [semantics.RemovalGrace] earlier. In an interest
// stream, every consumer that may select it must have.
func (s *Stream) Consumed(e *Entry) bool {
	during, by := since(e.From), s.Drain.At-semantics.RemovalGrace
	retention := s.Configs.Latest().Retention
	if !s.Configs.Always(during, func(c *streamConfig) bool { return c.Consumes() && c.Retention == retention }) {
		return false
	}
	acked := false
	held := s.Shared || e.To > by || s.CopiedAway(e.Subject)
	for _, c := range s.Consumers {
		doneAt := int64(forever)
		if c.Read {
			doneAt = c.doneAt(e)
		}
		done := doneAt <= by
		acked = acked || done && c.Wants(e, doneAt)
		// Deleting a consumer releases its messages. Updating its filters may not.
		held = held || !done && c.State != nil && c.MayWant(e.Subject, during)
	}
	return retention == semantics.WorkQueue && acked || retention == semantics.Interest && !held
}

// Overdue reports whether an entry must have expired by a time.
func (s *Stream) Overdue(e *Entry, at int64) bool {
	grace, clocks := span(at-semantics.ExpiryGrace, at), s.trouble.Clocks
	if clocks.To > 0 && at >= clocks.From || s.Troubled(grace) { // a wrong timestamp also delays later expiry
		return false
	}
	return s.Configs.Always(grace, func(c *streamConfig) bool {
		mayStay := c.AllowTTL && !e.knowsTTL()
		return !mayStay && later(e.To, c.Life(e.ttl).Most) < grace.From
	})
}

// expiredBy returns a time by which an entry has certainly expired, or forever.
func (s *Stream) expiredBy(e *Entry) int64 {
	due := later(e.To, s.Configs.Latest().Life(e.ttl).Most)
	if at := s.trouble.FirstGap(later(due, 1), semantics.ExpiryGrace).To; at < forever && s.Overdue(e, at) {
		return at
	}
	return forever
}

// consumedBy returns a time by which work-queue or interest retention has certainly removed an
// entry, or forever. After an ack in an unstable period, the removal may take minutes, so the
// result is forever.
func (s *Stream) consumedBy(e *Entry) int64 {
	during, done := since(e.From), e.To
	if !s.Configs.Always(during, (*streamConfig).Consumes) || s.CopiedAway(e.Subject) {
		return forever
	}
	taken := s.Configs.Latest().Retention == semantics.Interest
	for _, c := range s.Consumers {
		if c.MayWant(e.Subject, during) {
			taken, done = true, max(done, cmp.Or(c.responses[e].acked, forever))
		}
	}
	by := later(done, semantics.RemovalGrace)
	if !taken || s.Troubled(span(e.From, by)) {
		return forever
	}
	return by
}
