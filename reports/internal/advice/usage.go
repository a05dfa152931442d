package advice

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/knownbugs"
)

// This file finds the [facts] about what clients did with a stream, and what it was like in the end.

func (s *stream) wasConsumed() bool {
	return slices.ContainsFunc(s.run.History.Deliveries, func(d history.Delivery) bool { return s.is(d.Target) })
}

func (s *stream) hadCompareAndSet() bool {
	return slices.ContainsFunc(s.run.History.Ops, func(op history.Op) bool {
		return (op.Kind == history.Update || op.Kind == history.Create) && s.is(op.Target)
	})
}

func (s *stream) refusedExpectedID() bool {
	return slices.ContainsFunc(s.run.History.Ops, func(op history.Op) bool {
		return (op.After != "" || op.Err == wrongLastID) && op.Outcome != history.OK && s.is(op.Target)
	})
}

// changed reports whether the stream, or one of its sources, had such a change.
func (s *stream) changed(such func(history.Change) bool) bool {
	return slices.ContainsFunc(history.Changes(s.run.History), func(c history.Change) bool {
		ofSource := slices.ContainsFunc(s.Sources, func(o knownbugs.Origin) bool { return o.Name == c.Stream })
		return (s.is(c.Stream) || ofSource) && such(c)
	})
}

// settingsOf returns those around an edit. ok is false for any other change.
func settingsOf(c history.Change) (before, after knownbugs.Stream, ok bool) {
	ok = json.Unmarshal([]byte(c.Before), &before) == nil && json.Unmarshal([]byte(c.After), &after) == nil
	return before, after, ok
}

func isStreamEdit(c history.Change) bool {
	_, _, isEdit := settingsOf(c)
	return isEdit && c.Consumer == ""
}

func isConsumerEdit(c history.Change) bool {
	_, _, isEdit := settingsOf(c)
	return isEdit && c.Consumer != ""
}

func isScaling(c history.Change) bool {
	before, after, isEdit := settingsOf(c)
	return isEdit && c.Consumer == "" && before.Replicas != after.Replicas
}

func isStreamCreation(c history.Change) bool {
	return c.Kind == history.ChangeCreated && c.Consumer == ""
}
func isPurge(c history.Change) bool { return c.Kind == history.ChangePurged }

// lastState is from the last description of a stream.
type lastState struct {
	MaxAge  int64 `json:"max_age"`
	Mirror  origin
	Sources []origin

	bytes uint64
}

// origin is a mirror or a source. One in another account has a prefix for its deliveries.
type origin struct{ External struct{ Deliver string } }

func (s *stream) lastState() (last lastState) {
	for _, e := range slices.Backward(s.run.History.Events) {
		if m, ok := e.Metadata(); ok && m.Config != "" && s.is(cmp.Or(m.Use, &history.Use{Name: m.Target}).Name) {
			_ = json.Unmarshal([]byte(m.Config), &last) // else it has none of these
			last.bytes = m.Bytes
			break
		}
	}
	return last
}

func (s *stream) copiesOtherAccount() bool {
	last := s.lastState()
	return slices.ContainsFunc(append(last.Sources, last.Mirror), func(o origin) bool { return o.External.Deliver != "" })
}

func (s *stream) holdsOneWindow() bool {
	bytes := s.lastState().bytes
	return flowWindow/2 <= bytes && bytes <= 2*flowWindow
}

func (s *stream) hasReplicaBehind() bool {
	ends := map[string]uint64{} // by the way in which they were read
	for _, r := range s.run.History.Replicas {
		if !s.is(path.Base(r.Target)) || r.Last == 0 {
			continue
		}
		if ends[r.Source] = cmp.Or(ends[r.Source], r.Last); r.Last != ends[r.Source] {
			return true
		}
	}
	return false
}
