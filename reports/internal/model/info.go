package model

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks stream info responses. The counters must be consistent with each other, within
// the stream's limits, and between two bounds from the entries: the messages that must have been
// present, and the messages that may have been.
//
// An entry is what the model knows about one sequence, including when it may have been stored and removed. Each info
// is also a read (read.go): it shows that some ranges of sequences were absent.
//
// s.require reports a violation of a rule if its condition is false, and returns the condition.

// streamState is the "state" object of a stream info.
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

// streamInfo is the response to a stream create, update or info request. A restore request has the
// same config and state fields.
type streamInfo struct {
	Config  json.RawMessage
	State   *streamState
	Cluster *struct {
		Name, Leader string
		Replicas     []struct{ Name string }
	}
}

// fromLeader reports whether the info has a state that came from a leader. If a stream has no
// leader, any replica may respond.
func (i streamInfo) fromLeader() bool {
	return i.State != nil && (i.Cluster == nil || i.Cluster.Leader != "")
}

// showsPresent reports whether the state proves that the stream holds seq, which must be between
// First and Last. Beyond First, that needs the complete list of deleted sequences.
func (t *streamState) showsPresent(seq uint64) bool {
	_, deleted := slices.BinarySearch(t.Deleted, seq)
	return t.Msgs > 0 && !deleted && (seq == t.First || int64(len(t.Deleted)) == t.NumDeleted)
}

// addInfoRead adds a stream info as a read. It shows the absence of everything before the first
// sequence, after the last sequence, and in the list of deleted sequences.
func (s *stream) addInfoRead(r *read) {
	info, _ := decodeResponse[streamInfo](r.call)
	if !info.fromLeader() {
		return
	}
	state := info.State
	slices.Sort(state.Deleted)
	r.state = state
	r.reachedSeq = state.Last
	s.reads = append(s.reads, r)
	first := state.First
	if state.Msgs == 0 {
		first = state.Last + 1
	}
	// nodeHadPassed means that the node was beyond these sequences, so lag cannot explain their absence.
	beforeFirst := absence{last: max(first, 1) - 1, nodeHadPassed: true}
	afterLast := absence{first: state.Last + 1, last: maxSeq}
	r.absences = []absence{beforeFirst, afterLast}
	for _, seq := range state.Deleted {
		r.absences = append(r.absences, absence{first: seq, last: seq, nodeHadPassed: true})
	}
}

// An auditState lists the sequences that a stream had in the audit, the last phase of a run, after the
// clients had waited for it to catch up.
type auditState struct {
	First   uint64   `json:"first_seq"`
	Last    uint64   `json:"last_seq"`
	Deleted []uint64 `json:"deleted"`

	call *call // the stream info request; nil if the audit has none
}

func (v auditState) contains(seq uint64) bool {
	return v.First <= seq && seq <= v.Last && !slices.Contains(v.Deleted, seq)
}

// stateInAudit returns the audit's first stream info that lists the deleted sequences, or the
// zero value.
func (s *stream) stateInAudit() auditState {
	for _, c := range s.calls {
		if c.api != apiInfo || c.Invoke < s.auditStart || !strings.Contains(c.Wire.Data, "deleted_details") {
			continue
		}
		if info, ok := decodeResponse[struct{ State auditState }](c); ok {
			info.State.call = c
			return info.State
		}
	}
	return auditState{}
}

// A tally bounds the contents of a stream during a span. Each amount is a range from Least to Most.
type tally struct {
	msgs, bytes amount
	subjects    map[string]amount // messages by subject; "" for unknown subjects
}

func (s *stream) tally(during Span) tally {
	t := tally{subjects: map[string]amount{}}
	for _, e := range s.entries {
		n := bounds(0, 1)
		if e.mustBePresent(during) {
			n.Least = 1
		} else if !e.mayBePresent(during) {
			continue
		}
		t.msgs = bounds(t.msgs.Least+n.Least, t.msgs.Most+1)
		t.bytes = bounds(t.bytes.Least+n.Least*e.size.Least, t.bytes.Most+e.size.Most)
		t.subjects[e.Subject] = bounds(t.subjects[e.Subject].Least+n.Least, t.subjects[e.Subject].Most+1)
	}
	return t
}

// checkStates checks the counters in each stream info that came from the only leader. It stops at the first
// violation, because a wrong counter stays wrong.
func (s *stream) checkStates() {
	for _, r := range s.reads {
		if r.state == nil || !r.upToDate { // another kind of read, or a response that may be stale
			continue
		}
		if !s.checkState(r) {
			return
		}
		if !s.checkSubjectCounts(r) {
			return
		}
	}
}

// checkState checks the state in one stream info, and reports whether it is correct. It stops at
// the first violation.
func (s *stream) checkState(r *read) bool {
	state := r.state
	expected := s.tally(r.during)
	evidence := ops(r.call)
	afterLast := s.entry(state.Last + 1)
	// A file store that does not stop cleanly may forget that a limit evicted a message. If that can explain the
	// surplus, say so instead of reporting a wrong count.
	if extra := state.Msgs - expected.msgs.Most; extra > 0 && extra <= int64(len(s.reappearableEntries(r.Invoke))) {
		return s.require(notRemoved.as("counted"), false, evidence,
			"%v counts a message that was gone.%s", s, forgottenEvictionHint)
	}
	if !s.require(sequenceReused.as("last-back"), afterLast == nil || !afterLast.stored.Before(r.during), evidence,
		"%v went back to the last sequence %d.", s, state.Last) {
		return false
	}
	if !s.require(wrongState.as("deleted-twice"), len(slices.Compact(slices.Clone(state.Deleted))) == len(state.Deleted),
		evidence, "%v lists a deleted sequence twice.", s) {
		return false
	}
	if !s.require(wrongState.as("deleted-count"),
		state.Msgs == 0 || state.Msgs+state.NumDeleted == int64(state.Last-state.First+1), evidence,
		"%v counts %d {message|messages} and %d deleted {one|ones} from sequence %d to %d.", s, state.Msgs, state.NumDeleted,
		state.First,
		state.Last) {
		return false
	}
	if !s.require(wrongState.as("message-count"), expected.msgs.Has(state.Msgs), evidence,
		"%v counts %d {message|messages}, and holds from %d to %d.", s, state.Msgs, expected.msgs.Least, expected.msgs.Most) {
		return false
	}
	if !s.require(wrongState.as("byte-count"), expected.bytes.Has(state.Bytes), evidence,
		"%v counts %d {byte|bytes}, and holds from %d to %d.", s, state.Bytes, expected.bytes.Least, expected.bytes.Most) {
		return false
	}
	if !s.checkLimit(r, semantics.MaxMsgs, state.Msgs) {
		return false
	}
	return s.checkLimit(r, semantics.MaxBytes, state.Bytes)
}

// checkLimit checks that the count n is within limit l, and reports whether it is.
func (s *stream) checkLimit(r *read, l limit, n int64) bool {
	allowed := s.highestLimit(l, r.during)
	// With the discard policy "new", lowering a limit need not remove messages, so the highest
	// earlier limit applies.
	if s.configs.ever(r.during, l.Refuses) {
		if s.mayHaveUnknownPast { // messages from before a restore or a possible deletion were stored under unknown limits
			return true
		}
		allowed = s.highestLimit(l, span(0, r.during.To))
	}
	if allowed == forever { // no limit
		return true
	}
	return s.require(overLimit.as(l.Name), n <= allowed, ops(r.call),
		"%v is at %d, and its %s is %d.", s, n, l.Name, allowed)
}

// checkSubjectCounts checks the per-subject message counts, and reports whether they are correct.
// The server collects them after the rest of the state, so they may include newer messages.
func (s *stream) checkSubjectCounts(r *read) bool {
	q, understood := decodeRequest[struct {
		Filter string `json:"subjects_filter"`
		Offset int
	}](r.call)
	// Only the first page of the counts for a valid filter is checked.
	if !understood || q.Filter == "" || !semantics.ValidFilters(q.Filter) || q.Offset != 0 {
		return true
	}
	if s.entry(r.state.Last+1) == nil && s.unknownTailSince <= r.during.To {
		return true // the counts may include later messages that no client saw
	}
	expected := s.tally(r.during).subjects
	subjects := slices.AppendSeq(slices.Collect(maps.Keys(expected)), maps.Keys(r.state.Subjects))
	slices.Sort(subjects)
	for _, subject := range slices.Compact(subjects) {
		n := r.state.Subjects[subject]
		// Any message with an unknown subject may have this one.
		allowed := bounds(expected[subject].Least, expected[subject].Most+expected[""].Most)
		if subject == "" || !history.Matches(q.Filter, subject) && n == 0 {
			continue
		}
		if !s.require(wrongState.as("subject-count"), allowed.Has(n) && history.Matches(q.Filter, subject), ops(r.call),
			"%v counts %d {message|messages} of the subject %s, and holds from %d to %d.", s, n, subject, allowed.Least,
			allowed.Most) {
			return false
		}
		if !s.checkLimit(r, semantics.MaxPerSubject, n) {
			return false
		}
	}
	return true
}
