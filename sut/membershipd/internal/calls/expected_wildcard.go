package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes a conditional publish with a wildcard notice concurrent writes (workaround ExpectedWildcard).
//
// A publish can expect a last sequence for a filter such as "order.7.*". A replicated stream's leader compares that
// sequence with its store, which lacks the messages that are proposed but not yet applied. nats-server rejects the
// publish if such a message has the filter as its literal subject or as its own condition. It overlooks a plain publish
// to "order.7.paid", so the conditional publish is stored although its condition is false by then.
//
// The check here runs when the publish enters the stream's inbound queue. Every earlier publish is then still queued,
// or proposed, or stored. If a queued or proposed publish matches the filter, the outcome is not known yet, and the
// client gets the error that the server gives for a literal subject: 10164. Stored messages are left to the server.

// A write is one message that a client has published.
type write struct {
	subject  string // before the stream's subject transform
	wildcard string // the filter of the message's condition, or "" if it has no condition with a wildcard
}

func writeOf(m seam.Arrival) write {
	w := write{subject: m.Subject}
	if filter := seam.Header(m.Header, server.JSExpectedLastSubjSeqSubj); !server.IsValidLiteralSubject(filter) {
		w.wildcard = filter
	}
	return w
}

// A queuedWrite is what one entry of the inbound queue may add to the stream. The messages of an atomic batch add
// nothing until the batch's commit.
type queuedWrite struct {
	single write   // zero for a message of an atomic batch, and for a refused message
	batch  []write // set for the commit of an atomic batch
}

// wildcardChecker checks the conditions with wildcards for one stream. It needs no lock, because the stream reports one
// arriving message at a time.
type wildcardChecker struct {
	stream *stream
	queued []queuedWrite // one entry for each message in the stream's inbound queue, oldest first
}

// checkWildcards starts checking a stream's publishes. It returns nil if the workaround is off. The stream's
// batchTracker must be installed afterwards, because it completes the entry that onArrival adds for a commit.
func (s *stream) checkWildcards() *wildcardChecker {
	if !s.opened.Load() || !s.workarounds.On(workaround.ExpectedWildcard) {
		return nil
	}
	c := &wildcardChecker{stream: s}
	s.replica.OnArrivals(c.onArrival)
	return c
}

// onArrival handles a message that is about to enter the stream's inbound queue.
func (c *wildcardChecker) onArrival(m seam.Arrival) {
	c.trimQueue(m.QueuedAhead)
	var entry queuedWrite
	switch w := writeOf(m); {
	case m.Refused() || seam.Header(m.Header, server.JSBatchId) != "": // adds nothing, or nothing yet
	case c.conflicts(w) && !c.isDuplicate(m):
		c.stream.workarounds.Count(workaround.ExpectedWildcard)
		m.Refuse(server.NewJSStreamWrongLastSequenceConstantError())
	default:
		entry.single = w
	}
	c.queued = append(c.queued, entry)
}

// isDuplicate reports whether m is a retry of a message that the stream already has. The server acknowledges such a
// retry without checking its condition.
func (c *wildcardChecker) isDuplicate(m seam.Arrival) bool {
	return c.stream.replica.HasMsgID(seam.Header(m.Header, server.JSMsgId))
}

// trimQueue drops all but the newest remaining entries of queued, because the stream has processed the others.
func (c *wildcardChecker) trimQueue(remaining int) {
	const maxReusedEntries = 256
	processed := max(0, len(c.queued)-remaining)
	clear(c.queued[:processed])
	switch {
	case remaining > 0:
		c.queued = c.queued[processed:]
	case cap(c.queued) <= maxReusedEntries:
		c.queued = c.queued[:0] // reuses the array, so that a lone publisher causes no allocations
	default:
		c.queued = nil
	}
}

// batchConflicts reports whether an atomic batch, whose commit is arriving, has a condition that must be refused.
func (c *wildcardChecker) batchConflicts(batch []write) bool {
	return c != nil && slices.ContainsFunc(batch, c.conflicts)
}

// noteCommit records the messages of the atomic batch whose commit is arriving.
func (c *wildcardChecker) noteCommit(batch []write) {
	if c != nil && len(c.queued) > 0 {
		c.queued[len(c.queued)-1].batch = batch
	}
}

// conflicts reports whether w has a wildcard that matches a message that is ahead of w, and may not be stored yet.
func (c *wildcardChecker) conflicts(w write) bool {
	if w.wildcard == "" {
		return false
	}
	config := c.stream.replica.Config()
	if config.Replicas <= 1 { // such a stream stores each message before it checks the next
		return false
	}
	matches := func(subject string) bool { return server.SubjectMatchesFilter(subject, w.wildcard) }
	overlooked := func(earlier write) bool {
		// The server decides between two publishes with the same wildcard, and lets the second one succeed if the first
		// one fails.
		return earlier.subject != "" && earlier.wildcard != w.wildcard &&
			matches(storedSubject(config.SubjectTransform, earlier.subject))
	}
	for _, entry := range c.queued {
		if overlooked(entry.single) || slices.ContainsFunc(entry.batch, overlooked) {
			return true
		}
	}
	return c.stream.replica.AnyInFlight(matches)
}
