package model

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// streamState is the state in a stream's info.
type streamState struct {
	Msgs        int64            `json:"messages"`
	Bytes       int64            `json:"bytes"`
	First       uint64           `json:"first_seq"`
	Last        uint64           `json:"last_seq"`
	NumDeleted  int64            `json:"num_deleted"`
	Deleted     []uint64         `json:"deleted"`
	NumSubjects int64            `json:"num_subjects"`
	Subjects    map[string]int64 `json:"subjects"`
}

// streamInfo is the answer to a creation, an edit or a request for it.
type streamInfo struct {
	Config  json.RawMessage
	State   *streamState
	Cluster *struct {
		Name, Leader string
		Replicas     []struct{ Name string }
	}
}

// led reports whether a leader answered. Any replica answers for a stream that has none.
func (i streamInfo) led() bool { return i.State != nil && (i.Cluster == nil || i.Cluster.Leader != "") }

// lists reports whether the state says that the stream holds a sequence between its first and last.
func (t *streamState) lists(seq uint64) bool {
	_, deleted := slices.BinarySearch(t.Deleted, seq)
	return t.Msgs > 0 && !deleted && (seq == t.First || int64(len(t.Deleted)) == t.NumDeleted)
}

func (s *stream) readInfo(r *read) {
	info, _ := answer[streamInfo](r.call)
	if !info.led() {
		return
	}
	t := info.State
	slices.Sort(t.Deleted)
	r.state, r.reached, s.reads = t, t.Last, append(s.reads, r)
	first := t.First
	if t.Msgs == 0 {
		first = t.Last + 1
	}
	r.lacks = []absence{{last: max(first, 1) - 1, passed: true}, {first: t.Last + 1, last: endless}}
	for _, seq := range t.Deleted {
		r.lacks = append(r.lacks, absence{first: seq, last: seq, passed: true})
	}
}

// tally is what a stream may have held during a span.
type tally struct {
	msgs, bytes amount
	subjects    map[string]amount // the messages of unknown subjects are under ""
}

func (s *stream) tally(during Span) tally {
	t := tally{subjects: map[string]amount{}}
	for _, e := range s.entries {
		n := bounds(0, 1)
		if e.must(during) {
			n.Least = 1
		} else if !e.may(during) {
			continue
		}
		t.msgs = bounds(t.msgs.Least+n.Least, t.msgs.Most+1)
		t.bytes = bounds(t.bytes.Least+n.Least*e.size.Least, t.bytes.Most+e.size.Most)
		t.subjects[e.Subject] = bounds(t.subjects[e.Subject].Least+n.Least, t.subjects[e.Subject].Most+1)
	}
	return t
}

// judgeStates demands that the counters in each info fit the messages.
func (s *stream) judgeStates() {
	for _, r := range s.reads {
		if r.state == nil || !r.fresh {
			continue
		}
		if !s.judgeState(r) {
			return // a wrong counter stays wrong
		}
		if !s.judgeSubjects(r) {
			return
		}
	}
}

// judgeState reports whether the state in an info is right. It stops at the first violation.
func (s *stream) judgeState(r *read) bool {
	t, model, evidence := r.state, s.tally(r.during), ops(r.call)
	next := s.entry(t.Last + 1)
	if extra := t.Msgs - model.msgs.Most; extra > 0 && extra <= int64(len(s.returnable(r.Invoke))) {
		return s.demand(cameBack, false, evidence, "%v counts a message that was gone.%s", s, forgotten)
	}
	if !s.demand(sequenceReused, next == nil || !next.stored.Before(r.during), evidence,
		"%v went back to the last sequence %d.", s, t.Last) {
		return false
	}
	if !s.demand(wrongState, len(slices.Compact(slices.Clone(t.Deleted))) == len(t.Deleted), evidence,
		"%v lists a deleted sequence twice.", s) {
		return false
	}
	if !s.demand(wrongState, t.Msgs == 0 || t.Msgs+t.NumDeleted == int64(t.Last-t.First+1), evidence,
		"%v counts %d messages and %d deleted ones from sequence %d to %d.", s, t.Msgs, t.NumDeleted, t.First, t.Last) {
		return false
	}
	if !s.demand(wrongState, model.msgs.Has(t.Msgs), evidence,
		"%v counts %d messages, and holds from %d to %d.", s, t.Msgs, model.msgs.Least, model.msgs.Most) {
		return false
	}
	if !s.demand(wrongState, model.bytes.Has(t.Bytes), evidence,
		"%v counts %d bytes, and holds from %d to %d.", s, t.Bytes, model.bytes.Least, model.bytes.Most) {
		return false
	}
	if !s.judgeLimit(r, semantics.MaxMsgs, t.Msgs) {
		return false
	}
	return s.judgeLimit(r, semantics.MaxBytes, t.Bytes)
}

// judgeLimit demands that a count is within a limit of the stream. It returns false after a violation.
func (s *stream) judgeLimit(r *read, l limit, n int64) bool {
	most := s.loosest(l, r.during)
	if s.configs.ever(r.during, l.Refuses) { // it may keep what a higher limit let in
		if s.inherits {
			return true
		}
		most = s.loosest(l, span(0, r.during.To))
	}
	if most == forever {
		return true
	}
	return s.demand(overLimit, n <= most, ops(r.call), "%v is at %d, and its %s is %d.", s, n, l.Name, most)
}

// judgeSubjects judges the counts of subjects. The server takes them after the rest of the state.
func (s *stream) judgeSubjects(r *read) bool {
	q, understood := request[struct {
		Filter string `json:"subjects_filter"`
		Offset int
	}](r.call)
	if !understood || q.Filter == "" || !semantics.WellFormed(q.Filter) || q.Offset != 0 {
		return true
	}
	if s.entry(r.state.Last+1) == nil && s.open <= r.during.To {
		return true // the counts may include later messages that no client saw
	}
	model := s.tally(r.during).subjects
	subjects := slices.AppendSeq(slices.Collect(maps.Keys(model)), maps.Keys(r.state.Subjects))
	slices.Sort(subjects)
	for _, subject := range slices.Compact(subjects) {
		n, holds := r.state.Subjects[subject], bounds(model[subject].Least, model[subject].Most+model[""].Most)
		if subject == "" || !history.Matches(q.Filter, subject) && n == 0 {
			continue
		}
		if !s.demand(wrongState, holds.Has(n) && history.Matches(q.Filter, subject), ops(r.call),
			"%v counts %d messages of the subject %s, and holds from %d to %d.", s, n, subject, holds.Least, holds.Most) {
			return false
		}
		if !s.judgeLimit(r, semantics.MaxPerSubject, n) {
			return false
		}
	}
	return true
}
