package calls

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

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
//
// Two kinds of writes bypass the inbound queue, and could overtake a publish that has passed the check:
//   - A delete marker or a scheduled message waits until no queued condition matches it (timers.go). Meanwhile it
//     counts as a queued publish, so that new conditions cannot delay it forever.
//   - A source cannot be made to wait, so a condition that a source's message could match is refused.

// A write is one message that a client has published.
type write struct {
	subject  string // before the stream's subject transform
	wildcard string // the filter of the message's condition, or "" if it has no condition with a wildcard
}

// unrecordedWrites stands for the messages of a large batch that were not recorded. They may have any subjects.
var unrecordedWrites = write{subject: ">"}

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

// wildcardChecker checks the conditions with wildcards for one stream. The lock of the stream's inbound queue
// guards it: the stream holds that lock while it reports an arriving message.
type wildcardChecker struct {
	stream *stream
	queued []queuedWrite // one entry for each message in the stream's inbound queue, oldest first
	timers []string      // the stored subjects of the timer messages that wait to be published
}

// checkWildcards starts checking a stream's publishes. It returns nil if the workaround is off. The stream's
// batchTracker must be installed afterwards, because it completes the entry that onArrival adds for a commit.
func (s *stream) checkWildcards() *wildcardChecker {
	if !s.opened.Load() || !s.workarounds.On(workaround.ExpectedWildcard) {
		return nil
	}
	c := &wildcardChecker{stream: s}
	s.wildcards.Store(c)
	s.replica.OnArrivals(c.onArrival)
	return c
}

// onArrival handles a message that is about to enter the stream's inbound queue.
func (c *wildcardChecker) onArrival(m seam.Arrival) {
	c.trimQueue(m.QueuedAhead)
	var entry queuedWrite
	if !m.Refused() && seam.Header(m.Header, server.JSBatchId) == "" { // else it adds nothing, or nothing yet
		w := writeOf(m)
		if refusal := c.check(w); refusal != nil && !c.isDuplicate(m) {
			c.stream.workarounds.Count(workaround.ExpectedWildcard)
			m.Refuse(refusal)
		} else {
			entry.single = w
		}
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

// checkBatch returns the error with which to refuse an atomic batch whose commit is arriving, or nil.
func (c *wildcardChecker) checkBatch(batch []write) *server.ApiError {
	if c == nil {
		return nil
	}
	for _, w := range batch {
		if refusal := c.check(w); refusal != nil {
			return refusal
		}
	}
	return nil
}

// noteCommit records the messages of the atomic batch whose commit is arriving.
func (c *wildcardChecker) noteCommit(batch []write) {
	if c != nil && len(c.queued) > 0 {
		c.queued[len(c.queued)-1].batch = batch
	}
}

// check returns the error with which to refuse w, or nil if the server can check w's condition correctly.
func (c *wildcardChecker) check(w write) *server.ApiError {
	if w.wildcard == "" {
		return nil
	}
	config := c.stream.replica.Config()
	switch {
	case config.Replicas <= 1: // such a stream stores each message before it checks the next
		return nil
	case sourceMayWrite(&config, w.wildcard):
		refusal := *server.NewJSStreamExpectedLastSeqPerSubjectInvalidError()
		refusal.Description = fmt.Sprintf("the condition on %s could overlook a message from a source; expect the last "+
			"sequence of a literal subject or of the stream, or give the sources filters for other subjects", w.wildcard)
		return &refusal
	case c.conflicts(w, &config):
		return server.NewJSStreamWrongLastSequenceConstantError()
	}
	return nil
}

// sourceMayWrite reports whether one of a stream's sources may store a message that matches filter.
func sourceMayWrite(config *server.StreamConfig, filter string) bool {
	return slices.ContainsFunc(config.Sources, func(source *server.StreamSource) bool {
		if config.SubjectTransform != nil { // it applies to the messages of sources too
			return true
		}
		if len(source.SubjectTransforms) == 0 {
			return server.SubjectsCollide(cmp.Or(source.FilterSubject, ">"), filter)
		}
		return slices.ContainsFunc(source.SubjectTransforms, func(t server.SubjectTransformConfig) bool {
			return server.SubjectsCollide(transformedSubjects(t), filter)
		})
	})
}

// transformedSubjects returns a filter that matches every subject that a transform can produce. A function or a
// placeholder in the destination can produce several tokens, so everything from that token on counts as unknown.
func transformedSubjects(t server.SubjectTransformConfig) string {
	tokens := strings.Split(cmp.Or(t.Destination, t.Source, ">"), ".")
	isComputed := func(token string) bool { return strings.Contains(token, "{{") || placeholder.MatchString(token) }
	if i := slices.IndexFunc(tokens, isComputed); i >= 0 {
		tokens = append(tokens[:i], ">")
	}
	return strings.Join(tokens, ".")
}

// placeholder matches the older notation for a wildcard's value in a transform's destination, such as $1.
var placeholder = regexp.MustCompile(`^\$\d+$`)

// announceTimer makes conditions that match subject fail until done is called. c may be nil.
func (c *wildcardChecker) announceTimer(subject string) (done func()) {
	if c == nil {
		return func() {}
	}
	c.stream.replica.BetweenArrivals(func(int) { c.timers = append(c.timers, subject) })
	return func() {
		c.stream.replica.BetweenArrivals(func(int) {
			i := slices.Index(c.timers, subject)
			c.timers = slices.Delete(c.timers, i, i+1)
		})
	}
}

// awaitsCheck reports whether a queued publish has a wildcard that matches subject. c may be nil.
func (c *wildcardChecker) awaitsCheck(subject string) (found bool) {
	if c == nil || c.stream.replica.Config().Replicas <= 1 {
		return false
	}
	matches := func(w write) bool { return w.wildcard != "" && server.SubjectMatchesFilter(subject, w.wildcard) }
	c.stream.replica.BetweenArrivals(func(pending int) {
		c.trimQueue(pending)
		found = slices.ContainsFunc(c.queued, func(entry queuedWrite) bool {
			return matches(entry.single) || slices.ContainsFunc(entry.batch, matches)
		})
	})
	return found
}

// conflicts reports whether w's wildcard matches a message that is ahead of w, and may not be stored yet.
func (c *wildcardChecker) conflicts(w write, config *server.StreamConfig) bool {
	matches := func(subject string) bool { return server.SubjectMatchesFilter(subject, w.wildcard) }
	overlooked := func(earlier write) bool {
		if earlier == unrecordedWrites {
			return true
		}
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
	return slices.ContainsFunc(c.timers, matches) || c.stream.replica.AnyInFlight(matches)
}
