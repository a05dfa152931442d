package calls

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes a consumer with a start time and several filters start at the right message
// (workaround ConsumerStart).
//
// If one filter has no match before the start time, nats-server (selectStartingSeqNo) starts at that filter's first
// match, and skips the earlier matches of the other filters. The start is corrected in one of three places, depending
// on the kind of consumer: at its election, at its assignment, or in its create request. A node that is starting or
// catching up applies assignments without that hook, so an ephemeral consumer is checked again at its first delivery.
//
// Each correction picks the sequence at which a consumer without filters would start.

// maySkipAtStart reports whether a consumer has a start time and several filters.
func maySkipAtStart(c server.ConsumerConfig) bool {
	return c.DeliverPolicy == server.DeliverByStartTime && c.OptStartTime != nil && len(c.FilterSubjects) > 1
}

// fixConsumerStart corrects the start of a new consumer at its election.
func (g *Guard) fixConsumerStart(e seam.Event) {
	if s := g.openedStream(nameOf(e)); s != nil {
		g.workarounds.CountIf(s.replica.SelectStart(e.Consumer), workaround.ConsumerStart)
		s.ledgers.WithConsumer(e.Consumer, s.keepFiltersApplied)
	}
}

// setEphemeralStart corrects the start of an ephemeral consumer with one replica, by passing its first
// sequence to setStart. The server logs no election for such a consumer, so fixConsumerStart never runs for
// it. It returns the first sequence, or 0 if it has set none.
func (s *stream) setEphemeralStart(c seam.ConsumerEntry, setStart func(first uint64)) uint64 {
	var exists bool
	s.ledgers.WithConsumer(c.Name, func(seam.Ledger) { exists = true }) // called only if it runs here
	first := s.seqAtTime(*c.Config().OptStartTime)
	if first == 0 || exists { // an update keeps its position
		return 0
	}
	s.workarounds.Count(workaround.ConsumerStart)
	setStart(first)
	return first
}

// confirmStart exempts a new consumer from rewindSkippedStart if it has got the start that setEphemeralStart chose. A
// client may then reset the consumer even before its first delivery.
func (s *stream) confirmStart(consumer string, chosen uint64) {
	s.ledgers.WithConsumer(consumer, func(c seam.Ledger) {
		if state, err := c.Store().State(); err == nil && state.Delivered.Stream+1 == chosen {
			s.checkedStarts.Store(c, true)
		}
	})
}

// checkUnusedStart calls rewindSkippedStart for a locked consumer that has a start, but has not delivered anything.
func (s *stream) checkUnusedStart(c seam.Ledger) {
	if next := c.Next(); next.Consumer == 1 && !c.Replicated() {
		s.rewindSkippedStart(c, next.Stream)
	}
}

// rewindSkippedStart moves an ephemeral consumer that starts at the sequence start back to its start time, if the
// server has skipped messages. It reports whether it did. Each consumer is checked only once, so that the check does
// not undo a client's later reset of the consumer.
func (s *stream) rewindSkippedStart(c seam.Ledger, start uint64) bool {
	config := c.Config()
	if config.Durable != "" || !maySkipAtStart(*config) || !s.workarounds.On(workaround.ConsumerStart) {
		return false
	}
	if _, checked := s.checkedStarts.LoadOrStore(c, true); checked {
		return false
	}
	first := s.seqAtTime(*config.OptStartTime)
	if first == 0 || first >= start {
		return false
	}
	matchesBeforeStart := func(filter string, from uint64) bool {
		_, seq, err := s.store.LoadNextMsg(filter, !server.IsValidLiteralSubject(filter), from, nil)
		return err == nil && seq < start
	}
	skipsMessage := slices.ContainsFunc(config.FilterSubjects, func(f string) bool { return matchesBeforeStart(f, first) })
	// The server skips only to the very first match of a filter. If every filter has an earlier match, a client has
	// chosen this start with a reset before the node restarted.
	atFirstMatch := slices.ContainsFunc(config.FilterSubjects, func(f string) bool { return !matchesBeforeStart(f, 0) })
	if !skipsMessage || !atFirstMatch {
		return false
	}
	s.workarounds.Count(workaround.ConsumerStart)
	s.startOver(c, first)
	return true
}

// prepareCreateRequest handles a request to create a consumer with a start time. It first fixes the timestamps of empty
// message blocks, which would mislead the server's binary search for that time. If the consumer belongs to a mirror or
// a source, it has no assignment and no client reads its configuration, so the start time in the request is replaced by
// a start sequence.
func (s *stream) prepareCreateRequest(c *seam.Call) {
	var request server.CreateConsumerRequest
	if json.Unmarshal(c.Body, &request) != nil || request.Config.OptStartTime == nil {
		return
	}
	s.fixBlockTimes()
	config := &request.Config
	forMirrorOrSource := config.Direct && config.Sourcing
	if !forMirrorOrSource || !maySkipAtStart(*config) || !s.opened.Load() {
		return
	}
	if s.replica.Config().Retention != server.LimitsPolicy { // with other policies the consumer is durable
		return
	}
	if first := s.seqAtTime(*config.OptStartTime); first > 0 && s.workarounds.On(workaround.ConsumerStart) {
		s.workarounds.Count(workaround.ConsumerStart)
		config.DeliverPolicy, config.OptStartSeq, config.OptStartTime = server.DeliverByStartSequence, first, nil
		c.Body = mustMarshal(request)
	}
}

// seqAtTime returns the sequence at which an unfiltered consumer with this start time begins, or 0 if
// the store is closed.
func (s *stream) seqAtTime(start time.Time) uint64 {
	s.fixBlockTimes()
	last := s.state().LastSeq
	return min(s.store.GetSeqFromTime(start), last+1) // the server too starts no later than the next message
}
