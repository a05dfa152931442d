package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file splits the history of each stream name into incarnations, and assigns calls to them.
//
// A stream that is deleted and created again starts over with its sequences, so the rules must not
// compare messages across the deletion. The same goes for a fault that is allowed to destroy the
// stream's data (see dataloss.go). Both are discontinuities, and each period between two
// discontinuities in which the stream may have existed is one incarnation:
//
//	create, publish (seq 1), delete, create, publish (seq 1)
//	|------ first incarnation -----| |-- second incarnation --|
//
// If the deletion timed out, the second incarnation may really be the first one continuing. It is
// then marked mayHaveUnknownPast, and the rules that need a stream's complete history skip it.
//
// The history rarely shows exactly when something happened, so events are placed in a [Span] from their earliest to
// their latest possible time. Two values are special: To is forever if the event may not have happened at all, and the
// whole span is the constant never if it did not happen.
//
// A call is a client's request or publish. Its tookEffect is yes, no or, after a timeout, maybe. Its field applied is
// the span in which it took effect, window() lasts from its invocation until it can no longer take effect, and by
// propagatedBy all nodes know of its effect.

// A stream is one incarnation of a JetStream stream: its lifetime between two discontinuities.
type stream struct {
	*model
	account, name string
	// If the stream is created by a request from 1s to 2s, and deleted by one from 5s to 6s, then created is
	// [1s, 2s], deleted is [5s, 6s], and alive lasts from 1s until all nodes know of the deletion.
	created, deleted Span
	alive            Span // when any node may have responded for this incarnation
	// mayHaveUnknownPast is set if this incarnation may continue an earlier one: a deletion may have
	// failed, a snapshot was restored, or a fault may or may not have destroyed the data. The
	// stream may then have messages and consumers that its own calls do not explain.
	mayHaveUnknownPast bool
	prev               *stream       // the incarnation that startedBy ended, or nil
	startedBy          discontinuity // the discontinuity that precedes this incarnation
	configs            timeline[streamConfig]
	onOneNode          bool // the stream has one replica, and has certainly never moved
	// calls holds the calls that can have reached only this incarnation. ambiguousCalls holds those
	// that may have reached another incarnation or stream instead. They are copies whose effect is
	// maybe, and their responses prove nothing. Both are in order of invocation.
	calls, ambiguousCalls []*call

	consumers         []*consumer
	goneBy            int64  // by then the stream is deleted, and no other deletion is in flight
	maxAckedSeq       uint64 // highest sequence acknowledged before the deletion
	reads             []*read
	observations      []observation
	entries           []*entry // one for each sequence, in order and without gaps
	unplacedPublishes []*call  // publishes that may have been stored at a sequence that no client saw
	// unknownTailSince is the time from which the stream may have sequences beyond the last entry,
	// or forever if it cannot have any.
	unknownTailSince int64
}

// title describes the stream in a violation, as it was at the given time:
// "Stream S1 [R3, file, max_msgs]".
func (s *stream) title(at int64) string { return fmt.Sprintf("Stream %s [%s]", s.name, s.describe(at)) }

func (s *stream) String() string { return s.title(forever) }

// existedThroughout reports whether the stream certainly existed for the whole span.
func (s *stream) existedThroughout(during Span) bool {
	return s.created.Before(during) && during.Before(s.deleted)
}

// incarnations returns the incarnations of the named stream that may have existed during the span.
func (m *model) incarnations(account, name string, during Span) (found []*stream) {
	for _, s := range m.streams {
		if s.account == account && s.name == name && s.alive.Overlaps(during) {
			found = append(found, s)
		}
	}
	return found
}

// findStreams creates the incarnations of every stream, and assigns the calls to them.
func (m *model) findStreams() {
	type name struct{ account, stream string }
	var names []name
	byName := map[name][]*call{}
	for _, c := range m.calls {
		if n := (name{c.account, c.stream}); c.stream != "" {
			if byName[n] == nil {
				names = append(names, n)
			}
			byName[n] = append(byName[n], c)
		}
	}
	for _, n := range names {
		m.findIncarnations(byName[n])
	}
	for _, c := range m.calls {
		if c.api != apiPublish && c.stream != "" {
			m.assignCall(c)
		}
	}
	// A publish without a response is routed by its subject, which needs the configurations. So
	// the API calls are assigned first, and the publishes last.
	m.streams = slices.DeleteFunc(m.streams, func(s *stream) bool { return !s.findConfigs() })
	for _, c := range m.calls {
		if c.api == apiPublish {
			m.assignCall(c)
		}
	}
	for _, s := range m.streams {
		slices.SortStableFunc(s.calls, byInvocation)
		slices.SortStableFunc(s.ambiguousCalls, byInvocation)
		s.onOneNode = s.staysOnOneNode()
	}
}

// A discontinuity is a period in which a stream may have been deleted or may have lost its data.
type discontinuity struct {
	window          Span  // when it may have happened
	confirmedAt     int64 // when a deletion was confirmed; forever if none was
	propagatedBy    int64 // until then, a node may still respond with the earlier state
	dataLoss        bool  // caused by a fault, so the stream may start over without a create request
	mayDeleteStream bool  // the stream itself may be gone, not only its messages
	lossWindow      int64 // only writes younger than this can be lost; forever if all can
}

// discontinuities returns the permitted data losses and the possible deletions of one stream, given
// all calls to that stream name.
func (m *model) discontinuities(calls []*call) []discontinuity {
	found := m.permittedLosses(calls)
	for _, c := range calls {
		if c.api == apiDelete && c.tookEffect != no && !c.deletionDisproved(calls) {
			found = append(found, discontinuity{window: c.window(), confirmedAt: c.applied.To, propagatedBy: c.propagatedBy,
				mayDeleteStream: true, lossWindow: forever})
		}
	}
	return found
}

// deletionDisproved reports whether the unconfirmed deletion c must have failed: the stream
// responded afterwards, and none of the calls can have created it again.
func (c *call) deletionDisproved(calls []*call) bool {
	existsAfterwards := func(other *call) bool { return other.provesStreamExists() && other.applied.From > c.propagatedBy }
	i := slices.IndexFunc(calls, existsAfterwards)
	if c.tookEffect != maybe || i < 0 {
		return false
	}
	untilResponse := span(c.applied.From, calls[i].applied.To)
	mayRecreate := func(other *call) bool { return other.mayCreateStream() && other.window().Overlaps(untilResponse) }
	return !slices.ContainsFunc(calls, mayRecreate)
}

// mayCreateStream reports whether the call may have created its stream.
func (c *call) mayCreateStream() bool {
	return (c.api == apiCreate || c.api == apiRestore) && c.config != nil && c.tookEffect != no
}

// provesStreamExists reports whether the response shows that a node had the stream.
func (c *call) provesStreamExists() bool {
	// During a fault or an election, stream info may come from a node with outdated state, so c must be stable.
	return c.tookEffect == yes && (c.api == apiPublish || c.api == apiInfo && c.inStablePeriod)
}

// mergeDiscontinuities sorts list in place, and returns its discontinuities with the overlapping
// ones merged. mayDeleteStream is not merged; read it from the original list.
func mergeDiscontinuities(list []discontinuity) (merged []discontinuity) {
	slices.SortStableFunc(list, func(a, b discontinuity) int { return cmp.Compare(a.window.From, b.window.From) })
	for _, d := range list {
		if n := len(merged); n == 0 || merged[n-1].window.To < d.window.From {
			merged = append(merged, d)
		}
		last := &merged[len(merged)-1]
		last.window.To = max(last.window.To, d.window.To)
		last.confirmedAt = min(last.confirmedAt, d.confirmedAt)
		last.propagatedBy = max(last.propagatedBy, d.propagatedBy)
		last.dataLoss = last.dataLoss || d.dataLoss
		last.lossWindow = max(last.lossWindow, d.lossWindow)
	}
	return merged
}

// findIncarnations adds an incarnation for each period between two discontinuities in which the
// stream may have existed. calls holds all calls to one stream name.
func (m *model) findIncarnations(calls []*call) {
	unmerged := m.discontinuities(calls)
	// Each period lies between an opening and a closing discontinuity. Two sentinels bound the first and the last.
	opening := discontinuity{window: span(-1, -1)}
	endOfRun := discontinuity{window: never, confirmedAt: forever, propagatedBy: forever}
	var prev *stream
	for _, closing := range append(mergeDiscontinuities(unmerged), endOfRun) {
		s := &stream{model: m, account: calls[0].account, name: calls[0].stream, startedBy: opening, created: never,
			deleted: span(closing.window.From, closing.confirmedAt), goneBy: max(closing.confirmedAt, closing.window.To)}
		s.findCreation(calls, unmerged, closing.window)
		mayBeCreated := s.created.From != forever
		prevMaySurvive := prev != nil && prev.deleted.To == forever // no deletion of it was confirmed
		// After a data loss, the stream can exist without a new create request.
		mayOutliveLoss := prev != nil && opening.dataLoss && prev.deleted.To >= opening.window.From
		switch {
		case mayBeCreated || mayOutliveLoss:
			if prevMaySurvive || mayOutliveLoss {
				s.created.From = opening.window.From
				s.mayHaveUnknownPast = true
			}
			// Entries can carry over only if prev lasted until the opening discontinuity.
			if prev != nil && prev.deleted.From == opening.window.From {
				s.prev = prev
			}
			s.alive = span(s.created.From, closing.propagatedBy)
			m.streams = append(m.streams, s)
			prev = s
		case prevMaySurvive:
			// Nothing created the stream in this period, but its deletion may have failed. Extend the
			// previous incarnation instead of adding one.
			prev.deleted.To = closing.confirmedAt
			prev.alive.To = closing.propagatedBy
			prev.goneBy = s.goneBy
		}
		opening = closing
	}
}

// findCreation sets s.created. closing is the window of the discontinuity that ends the incarnation.
//
// The stream may exist from the first call that may have created it. It certainly exists once a
// response shows it, unless a discontinuity may have deleted it after that response.
func (s *stream) findCreation(calls []*call, discontinuities []discontinuity, closing Span) {
	opening := s.startedBy.window
	for _, c := range calls {
		if c.mayCreateStream() && c.window().Overlaps(span(opening.From, closing.To)) {
			s.created.From = min(s.created.From, max(c.applied.From, opening.From))
			s.mayHaveUnknownPast = s.mayHaveUnknownPast || c.api == apiRestore
		}
		showsStream := (c.confirmsCreation() || c.provesStreamExists()) && c.applied.To < closing.From
		mayUndo := func(d discontinuity) bool { return d.window.From < closing.From && s.mayDeleteAfter(d, c) }
		if showsStream && !slices.ContainsFunc(discontinuities, mayUndo) {
			s.created.To = min(s.created.To, max(c.applied.To, opening.To))
		}
	}
}

// confirmsCreation reports whether the call is a successful creation or restore of its stream.
func (c *call) confirmsCreation() bool {
	return (c.api == apiCreate || c.api == apiRestoreDone) && c.tookEffect == yes
}

// mayDeleteAfter reports whether d may have deleted the stream that the response to c showed. It cannot have if it
// had finished before c, or if the stream was durable by the time of d.
func (m *model) mayDeleteAfter(d discontinuity, c *call) bool {
	finished := c.applied.From > d.propagatedBy || c.confirmsCreation() && c.applied.From > d.window.To
	return d.mayDeleteStream && !finished && !m.wasDurableBefore(d, c.applied.To)
}

// assignCall adds a call to the incarnations that it may have reached. If there are several, the
// call is ambiguous in each of them.
func (m *model) assignCall(c *call) {
	var reached []*stream
	for _, s := range m.streams {
		if s.account != c.account || !s.alive.Overlaps(c.window()) || s.ackedByLaterIncarnation(c) {
			continue
		}
		subject := c.Key
		listens := func(config *streamConfig) bool { return config.ListensOn(subject) }
		routedBySubject := c.stream == "" && c.tookEffect != no // a publish to which no stream responded
		if s.name == c.stream || routedBySubject && s.configs.ever(c.window(), listens) {
			reached = append(reached, s)
		}
	}
	if len(reached) == 1 {
		s := reached[0]
		s.calls = append(s.calls, c)
		if !c.ack.Duplicate && c.applied.To < s.deleted.From {
			s.maxAckedSeq = max(s.maxAckedSeq, c.ack.Seq)
		}
		return
	}
	if c.tookEffect == no {
		return
	}
	for _, s := range reached {
		ambiguous := *c
		ambiguous.tookEffect = maybe
		ambiguous.applied.To = forever
		s.ambiguousCalls = append(s.ambiguousCalls, &ambiguous)
	}
}

// ackedByLaterIncarnation reports whether the ack of publish c must come from a later incarnation:
// s was already deleted, and had used that sequence before.
func (s *stream) ackedByLaterIncarnation(c *call) bool {
	return s.goneBy < c.applied.From && c.tookEffect == yes && c.ack.Seq != 0 && c.ack.Seq <= s.maxAckedSeq
}

// allCalls returns a new slice of s.calls and s.ambiguousCalls, in order of invocation.
func (s *stream) allCalls() []*call {
	calls := slices.Concat(s.calls, s.ambiguousCalls)
	slices.SortStableFunc(calls, byInvocation)
	return calls
}

// predecessors returns the incarnations that s may be a continuation of.
func (s *stream) predecessors() []*stream {
	if !s.mayHaveUnknownPast {
		return nil
	}
	justBefore := s.alive.From - 1
	return s.incarnations(s.account, s.name, span(justBefore, justBefore))
}

// findConfigs builds the timeline of the stream's configurations, and reports whether there are
// any.
func (s *stream) findConfigs() bool {
	for _, earlier := range s.predecessors() {
		s.configs = append(s.configs, earlier.configs...)
	}
	observed := s.observedConfig()
	for _, c := range s.allCalls() {
		if c.config == nil || c.tookEffect == no {
			continue
		}
		if c.tookEffect == maybe && observed != nil && isWorkQueue(c.config) != isWorkQueue(observed) {
			continue // the observed retention shows that this call had no effect
		}
		config := c.config
		if info, ok := decodeResponse[struct{ Config json.RawMessage }](c); ok && semantics.ParseConfig(info.Config) != nil {
			config = semantics.ParseConfig(info.Config) // includes the server's defaults
		}
		s.configs.add(c, config)
	}
	return len(s.configs) > 0
}

// observedConfig returns a configuration that this incarnation certainly had according to a stream
// info response, or nil.
func (s *stream) observedConfig() *streamConfig {
	for _, c := range s.calls {
		if c.api != apiInfo || c.tookEffect != yes || s.mayHaveUnknownPast || !s.existedThroughout(c.window()) {
			continue
		}
		if info, ok := decodeResponse[struct{ Config json.RawMessage }](c); ok {
			return semantics.ParseConfig(info.Config)
		}
	}
	return nil
}

// isWorkQueue reports whether c has work queue retention. A configuration update cannot change a
// stream to or from this policy.
func isWorkQueue(c *streamConfig) bool { return c.Retention == semantics.WorkQueue }
