package advice

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file implements the [preconditions] about how clients used a stream, and about the stream's final state.
//
// A fact is a precondition of a known nats-server bug, such as "the stream was purged". Each is decided from the
// recorded history of the run, and helps to tell which known bug may explain a failure.

func (s *stream) wasConsumed() bool {
	return slices.ContainsFunc(s.failure.History.Deliveries, func(d history.Delivery) bool { return s.hasName(d.Target) })
}

func (s *stream) hadCompareAndSet() bool {
	return slices.ContainsFunc(s.failure.History.Ops, func(op history.Op) bool {
		return (op.Kind == history.Update || op.Kind == history.Create) && s.hasName(op.Target)
	})
}

// refusedExpectedID reports whether a publish with Nats-Expected-Last-Msg-Id did not succeed.
func (s *stream) refusedExpectedID() bool {
	return slices.ContainsFunc(s.failure.History.Ops, func(op history.Op) bool {
		expectedID := op.After
		return (expectedID != "" || op.Err == wrongLastID) && op.Outcome != history.OK && s.hasName(op.Target)
	})
}

// hadChange reports whether an operator made a matching change to the stream or one of its sources, or their consumers.
func (s *stream) hadChange(match func(history.Change) bool) bool {
	return slices.ContainsFunc(history.Changes(s.failure.History), func(c history.Change) bool {
		ofSource := slices.ContainsFunc(s.Sources, func(o knownbugs.Origin) bool { return o.Name == c.Stream })
		return (s.hasName(c.Stream) || ofSource) && match(c)
	})
}

// configsAround returns the configurations before and after an update. ok is false for other kinds of change.
func configsAround(c history.Change) (before, after knownbugs.Stream, ok bool) {
	ok = json.Unmarshal([]byte(c.Before), &before) == nil && json.Unmarshal([]byte(c.After), &after) == nil
	return before, after, ok
}

func isStreamUpdate(c history.Change) bool {
	_, _, isUpdate := configsAround(c)
	return isUpdate && c.Consumer == ""
}

func isConsumerUpdate(c history.Change) bool {
	_, _, isUpdate := configsAround(c)
	return isUpdate && c.Consumer != ""
}

func isScaling(c history.Change) bool {
	before, after, isUpdate := configsAround(c)
	return isUpdate && c.Consumer == "" && before.Replicas != after.Replicas
}

func isStreamCreation(c history.Change) bool {
	return c.Kind == history.ChangeCreated && c.Consumer == ""
}
func isPurge(c history.Change) bool { return c.Kind == history.ChangePurged }

// lastState holds fields from the last metadata that the history has for a stream.
type lastState struct {
	MaxAge  int64 `json:"max_age"`
	Mirror  origin
	Sources []origin

	bytes uint64
}

// origin is the configuration of a mirror or source. External.Deliver is set if the origin is in another account.
type origin struct{ External struct{ Deliver string } }

func (s *stream) lastState() (last lastState) {
	for _, e := range slices.Backward(s.failure.History.Events) {
		// The stream's name is in m.Use if there is one, because a target may also include an account or a domain.
		if m, ok := e.Metadata(); ok && m.Config != "" && s.hasName(cmp.Or(m.Use, &history.Use{Name: m.Target}).Name) {
			_ = json.Unmarshal([]byte(m.Config), &last) // on error, the fields stay zero
			last.bytes = m.Bytes
			break
		}
	}
	return last
}

func (s *stream) hasCrossAccountOrigin() bool {
	last := s.lastState()
	return slices.ContainsFunc(append(last.Sources, last.Mirror), func(o origin) bool { return o.External.Deliver != "" })
}

// holdsOneFlowWindow reports whether the stream's final size is within a factor of two of flowWindow, as it is
// when a mirror or source stalls at its first flow control request.
func (s *stream) holdsOneFlowWindow() bool {
	bytes := s.lastState().bytes
	return flowWindow/2 <= bytes && bytes <= 2*flowWindow
}

// hasReplicaBehind reports whether the stream's replicas disagree on the last sequence.
func (s *stream) hasReplicaBehind() bool {
	lastSeqs := map[string]uint64{} // by r.Source, so that only replicas read in the same way are compared
	for _, r := range s.failure.History.Replicas {
		// r is one node's view of a stream, and its Target has the form ACCOUNT/STREAM.
		if !s.hasName(path.Base(r.Target)) || r.Last == 0 {
			continue
		}
		lastSeqs[r.Source] = cmp.Or(lastSeqs[r.Source], r.Last)
		if r.Last != lastSeqs[r.Source] {
			return true
		}
	}
	return false
}
