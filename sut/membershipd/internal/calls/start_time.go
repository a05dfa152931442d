package calls

import (
	"encoding/json"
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
// on the kind of consumer: at its election, at its assignment, or in its create request.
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
	}
}

// setEphemeralStart corrects the start of an ephemeral consumer with one replica, by passing its first
// sequence to setStart. The server logs no election for such a consumer, so fixConsumerStart never runs for
// it.
func (s *stream) setEphemeralStart(c seam.ConsumerEntry, setStart func(first uint64)) {
	var exists bool
	s.ledgers.WithConsumer(c.Name, func(seam.Ledger) { exists = true })     // called only if it runs here
	if first := s.seqAtTime(*c.Config.OptStartTime); first > 0 && !exists { // an update keeps its position
		s.workarounds.Count(workaround.ConsumerStart)
		setStart(first)
	}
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
