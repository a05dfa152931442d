package model

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decodes reads (message gets, direct gets and stream infos), and checks them for lost
// messages and for messages that should have been removed.
//
// A read reveals more than the messages that it returns. If a request for the next message on "a"
// from sequence 3 returns sequence 7, then the node had no message on "a" from 3 to 6. Each such
// range is an absence, and it is a violation if it covers an entry that must have been present.
//
// A stale node may lack a message simply because it has not received it yet. So an absence counts
// only if the node had evidently passed that sequence, or had had enough stable time to receive it.
//
// An entry is what the model knows about one stream sequence, including the spans within which its message was stored
// and removed. Time is stable while there is no fault or election.

// A read is a response that reveals some of a stream's contents.
type read struct {
	*call
	during     Span   // the node was read at some moment of this span
	upToDate   bool   // the sole leader responded
	reachedSeq uint64 // the responding node had stored at least this sequence
	absences   []absence
	state      *streamState // set for a stream info only
}

// An absence says that the responding node had no message matching filter with a sequence from
// first to last, inclusive.
type absence struct {
	first, last uint64
	filter      string
	startTime   int64 // if not 0, messages with an earlier timestamp are not covered
	passed      bool  // the node had reached these sequences, so lag cannot explain the absence
}

// maxSeq is the end of an unbounded sequence range.
const maxSeq = math.MaxUint64

// getRequest is the body of a STREAM.MSG.GET or DIRECT.GET request.
type getRequest struct {
	Seq       uint64     `json:"seq"`
	LastFor   string     `json:"last_by_subj"`
	NextFor   string     `json:"next_by_subj"`
	Start     *time.Time `json:"start_time"`
	Batch     int        `json:"batch"`
	MaxBytes  int        `json:"max_bytes"`
	MultiLast []string   `json:"multi_last"`
	UpToSeq   uint64     `json:"up_to_seq"`
	UpToTime  *time.Time `json:"up_to_time"`
	NoHeaders bool       `json:"no_hdr"`
}

// findReads decodes the responses that show the presence or the absence of messages.
func (s *stream) findReads() {
	for _, c := range s.calls {
		if c.answeredAt == forever {
			continue
		}
		r := &read{call: c, during: span(c.Invoke, max(c.answeredAt, c.Complete)), upToDate: c.inStablePeriod}
		switch c.api {
		case apiInfo:
			s.addInfoRead(r)
		case apiMsgGet:
			s.addMsgGetRead(r)
		case apiDirectGet:
			s.addDirectGetRead(r)
		}
	}
}

// addMsgGetRead decodes a STREAM.MSG.GET call.
func (s *stream) addMsgGetRead(r *read) {
	q, understood := decodeRequest[getRequest](r.call)
	q.MultiLast = nil // only direct gets support multi_last
	body, _ := decodeResponse[struct {
		Message *struct {
			Subject    string
			Seq        uint64
			Hdrs, Data []byte
			Time       time.Time
		}
	}](r.call)
	switch m := body.Message; {
	case !understood:
	case m != nil:
		// The history keeps only the length of the padding that makes a payload large.
		data := bytes.TrimLeft(m.Data, string(history.Pad))
		s.addRead(r, q, true /* complete */, observation{seq: m.Seq, timestamp: m.Time.UnixNano(),
			headerSize: len(m.Hdrs), noHeaders: q.NoHeaders,
			Message: history.Message{Subject: m.Subject, Header: parseHeader(string(m.Hdrs)), Data: string(data),
				Padding: r.Wire.Answers[0].Padding + len(m.Data) - len(data)}})
	case r.errCode == errNoMessage:
		s.addRead(r, q, true /* complete */)
	}
}

func parseHeader(text string) map[string][]string {
	header := map[string][]string{}
	for line := range strings.SplitSeq(text, "\r\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			header[name] = append(header[name], strings.TrimSpace(value))
		}
	}
	return header
}

// addDirectGetRead decodes a DIRECT.GET call. Any replica may respond to a direct get, so the read
// is up to date only for an R1 stream.
func (s *stream) addDirectGetRead(r *read) {
	const endOfBatch = "204"
	q, understood := decodeRequest[getRequest](r.call)
	q.LastFor = cmp.Or(r.subjectTail, q.LastFor)
	if !understood || q.NoHeaders { // only the headers tell the stream, subject and sequence of a response
		return
	}
	r.upToDate = r.inStablePeriod && s.configs.always(r.during, func(c *streamConfig) bool { return c.Replicas == 1 })
	var got []observation
	complete := r.errCode == statusNotFound && !s.mirrorMayRespond()
	for _, m := range r.Wire.Answers {
		lastValue := func(name string) string { // a republished message has these headers twice
			values := append([]string{""}, m.Header[name]...)
			return values[len(values)-1]
		}
		if status := serverStatus(m); status != "" {
			ended := status == endOfBatch && len(got) > 0
			belowLimits := q.MaxBytes == 0 && (len(got) < q.Batch || q.Batch == 0)
			// A batch that ended below the request's limits has returned every match.
			complete = complete || ended && belowLimits
			continue
		}
		stamp, err := time.Parse(time.RFC3339Nano, lastValue("Nats-Time-Stamp"))
		if lastValue("Nats-Stream") != s.name || err != nil {
			return // a mirror answered
		}
		m.Subject = lastValue("Nats-Subject")
		got = append(got, observation{Message: m, seq: parseUint(lastValue("Nats-Sequence")), timestamp: stamp.UnixNano()})
	}
	if complete || len(got) > 0 {
		s.addRead(r, q, complete, got...)
	}
}

// mirrorMayRespond reports whether the stream has a mirror, which may respond to direct gets in its
// place.
func (s *stream) mirrorMayRespond() bool {
	return slices.ContainsFunc(s.streams, func(o *stream) bool {
		return o.configs.ever(wholeRun, func(c *streamConfig) bool { return c.Mirror != nil && c.Mirror.Name == s.name })
	})
}

// addRead checks that the request selects the returned messages, and records them along with the
// absences that they imply. complete means that no limit in the request cut the response short.
func (s *stream) addRead(r *read, q getRequest, complete bool, got ...observation) {
	malformed := q.malformed()
	for i, x := range got {
		x.op = r.Op
		x.during = r.during
		x.upToDate = r.upToDate
		ascending := i == 0 || x.seq > got[i-1].seq
		// require reports a violation of the rule if the condition is false.
		s.require(wrongMessage, malformed || q.selects(x) && ascending, ops(r.call),
			"%v answered a get with sequence %d, which the request does not select.", s, x.seq)
		s.observe(x)
		r.reachedSeq = max(r.reachedSeq, x.seq)
	}
	s.reads = append(s.reads, r)
	if !malformed {
		r.absences = q.absences(got, complete)
	}
}

// malformed reports whether the request has a value for which NATS guarantees no particular
// response.
func (q getRequest) malformed() bool {
	badFilter := !semantics.ValidFilters(q.LastFor, q.NextFor) || !semantics.ValidFilters(q.MultiLast...) ||
		slices.Contains(q.MultiLast, "")
	negativeLimit := q.Batch < 0 || q.MaxBytes < 0
	startOverflows := q.Start != nil && !q.Start.Equal(time.Unix(0, q.Start.UnixNano()))
	return badFilter || negativeLimit || startOverflows
}

// selects reports whether x matches the request's sequence and subject criteria.
func (q getRequest) selects(x observation) bool {
	matches := func(filter string) bool { return filter == "" || history.Matches(filter, x.Subject) }
	switch {
	case len(q.MultiLast) > 0:
		return slices.ContainsFunc(q.MultiLast, matches) && (q.UpToSeq == 0 || x.seq <= q.UpToSeq)
	case q.isBySequence():
		return x.seq == q.Seq
	}
	return matches(q.LastFor) && matches(q.NextFor) && x.seq >= q.Seq
}

// isBySequence reports whether the request asks for exactly the sequence Seq.
func (q getRequest) isBySequence() bool {
	return q.Seq > 0 && q.NextFor == "" && q.Batch == 0 && len(q.MultiLast) == 0
}

// absences returns the absences implied by a response with the messages got.
func (q getRequest) absences(got []observation, complete bool) (absences []absence) {
	switch {
	case len(q.MultiLast) > 0:
		return q.multiLastAbsences(got, complete)
	case q.LastFor != "" && len(got) > 0:
		return []absence{{first: got[0].seq + 1, last: maxSeq, filter: q.LastFor}}
	case q.LastFor != "":
		return []absence{{last: maxSeq, filter: q.LastFor}}
	case q.isBySequence() && len(got) == 0:
		return []absence{{first: q.Seq, last: q.Seq}}
	case q.Start != nil && q.NextFor == "" && q.Batch == 0 && len(got) == 0:
		// The server first maps the time to a sequence, and that sequence's message may be gone.
		return nil
	}
	next := absence{first: q.Seq, last: maxSeq, filter: q.NextFor}
	if q.Start != nil {
		next.startTime = q.Start.UnixNano()
	}
	for _, x := range got {
		skipped := absence{first: next.first, last: x.seq - 1, filter: next.filter, startTime: next.startTime, passed: true}
		absences = append(absences, skipped)
		next.first = x.seq + 1
	}
	// A single get stops at its first match, so that response says nothing about later sequences.
	if complete && (len(got) == 0 || q.Batch > 0) {
		absences = append(absences, next)
	}
	return absences
}

// multiLastAbsences returns the absences implied by the response to a multi_last request.
func (q getRequest) multiLastAbsences(got []observation, complete bool) (absences []absence) {
	if q.UpToTime != nil { // the response does not tell which sequence the time stands for
		return nil
	}
	last := cmp.Or(q.UpToSeq, maxSeq)
	for _, x := range got {
		absences = append(absences, absence{first: x.seq + 1, last: last, filter: x.Subject})
	}
	if complete && len(got) == 0 && q.Seq == 0 {
		for _, filter := range q.MultiLast {
			absences = append(absences, absence{last: last, filter: filter})
		}
	}
	return absences
}

// forEachMissing calls f for each entry that the responding node must have received, but did not
// have.
func (s *stream) forEachMissing(r *read, f func(*entry)) {
	withLag := r.during // the node must have received what was stored before this span
	if !r.upToDate {
		withLag.From -= semantics.MaxPropagationDelay // how far a replica may lag without a fault
	}
	// The audit, in which the clients read everything back, comes after all faults, so no replica is still behind.
	lagIsBounded := !s.unstable(withLag) || r.Invoke >= s.auditStart && r.inStablePeriod
	for _, a := range r.absences {
		for _, e := range s.entriesBetween(a.first, a.last) {
			reachedNode := a.passed || lagIsBounded && e.stored.Before(withLag)
			afterStartTime := a.startTime == 0 || e.timestamp >= a.startTime && !s.hadWrongClock()
			if reachedNode && e.matches(a.filter) && afterStartTime {
				f(e)
			}
		}
	}
}

// noteAbsences records that the entries missing from an up-to-date read must stay removed. For
// example, a deletion that timed out may or may not have taken effect, but once a read has missed
// the message, it must not come back.
func (s *stream) noteAbsences(r *read) {
	if r.upToDate {
		s.forEachMissing(r, func(e *entry) { e.requireRemoval(r.during.To, "" /* cause unknown */) })
	}
}

// checkReads checks that each read finds what must be present, and nothing that must be gone. It
// also fills in [Report.DeterminedGets].
func (s *stream) checkReads() {
	lost := map[*entry]bool{}
	for _, r := range s.reads {
		// Report one loss for each distinct context, so that a known bug cannot hide another bug.
		reported := map[string]bool{}
		s.countCheck(ackedMissing)
		s.forEachMissing(r, func(e *entry) {
			mayBeRemoved := r.during.To >= e.removed.From
			replicaMayLack := !r.upToDate && r.during.To >= e.replicaMayLackSince
			if mayBeRemoved || replicaMayLack || lost[e] {
				return
			}
			if e.removed.To < e.lastSeenOnLeader && e.lastSeenOnLeader <= r.during.To {
				return // correctly absent; checkStaysRemoved reports the read that still found it
			}
			context := s.describeEntry(e, r.during.To)
			if !reported[context] {
				s.reportAbsence(r, e, context)
			}
			lost[e], reported[context] = true, true
		})
	}
	for _, e := range s.entries {
		if lost[e] {
			continue
		}
		if !s.checkStaysRemoved(e) {
			break // one failed removal can leave many entries behind; report only the first
		}
	}
	var determined []int64
	for _, e := range s.entries {
		determined = append(determined, s.determinedGets(e)...)
		// Accept the reported losses as removals, so that later rules do not report them again.
		e.removed.From = min(e.removed.From, e.removed.To)
	}
	if len(determined) > 0 && s.inScope(s.name) {
		s.report.DeterminedGets = append(s.report.DeterminedGets, determined)
	}
}

// reportAbsence reports that read r did not find e. context is the result of
// [stream.describeEntry].
func (s *stream) reportAbsence(r *read, e *entry, context string) {
	what := fmt.Sprintf("sequence %d", e.seq)
	if ttl := e.Get(headerTTL); ttl != "" {
		what += " with the TTL " + ttl
	}
	switch evidence := ops(e.publish, r.call); {
	case !r.upToDate:
		s.require(ackedMissing, false, evidence, "%v has a replica that lacks %s, which nothing removed.%s", s, what, context)
	case e.lastSeenOnLeader > r.during.To && e.replicaMayLackSince <= r.during.To:
		s.require(notRemoved, false, append(evidence, e.lastSeenOp), "%v had removed %s, and later had it again.%s", s, what,
			s.reappearanceHint(e, e.lastSeenOnLeader))
	case e.lastSeenOnLeader > r.during.To:
		s.require(ackedMissing, false, append(evidence, e.lastSeenOp),
			"%v did not find %s, and later had it again.%s", s, what, context)
	case e.publish != nil && e.publish.tookEffect == yes:
		s.require(ackedMissing, false, evidence,
			"%v lost %s, which it had acknowledged and nothing removed.%s", s, what, context)
	default:
		s.require(ackedMissing, false, evidence, "%v lost %s, which it had stored and nothing removed.%s", s, what, context)
	}
}

// checkStaysRemoved checks that no client found e after it must have been removed, and reports
// whether that holds. A replica that serves direct gets has [semantics.ExpiryGrace] of stable time
// to apply the removal.
func (s *stream) checkStaysRemoved(e *entry) bool {
	if e.removed.To == forever {
		return true
	}
	cause := cmp.Or(e.removalCause, "it was gone")
	s.countCheck(notRemoved)
	if e.lastSeenOnLeader > e.removed.To {
		return s.require(notRemoved, false, append(ops(e.publish), e.lastSeenOp),
			"%v still had sequence %d after %s.%s", s, e.seq, cause, s.reappearanceHint(e, e.lastSeenOnLeader))
	}
	for _, x := range e.observations {
		subject := x.op.Key
		if x.upToDate || !strings.Contains(subject, apiDirectGet) || s.unstable(x.during) {
			continue
		}
		// FirstGap finds the first stable period of that length after the removal.
		if x.during.From > s.unstablePeriods.FirstGap(e.removed.To, semantics.ExpiryGrace).To {
			return s.require(notRemoved, false, append(ops(e.publish), x.op),
				"%v has a replica that still had sequence %d after %s.%s", s, e.seq, cause, s.reappearanceHint(e, x.during.From))
		}
	}
	return true
}

// determinedGets returns the IDs of the gets for which e was the only allowed response.
func (s *stream) determinedGets(e *entry) (ids []int64) {
	// Only a plain publish that certainly took effect counts. Special ones are, for example, counter increments.
	if e.publish == nil || e.publish.skipsPublishRules || e.publish.tookEffect != yes {
		return nil
	}
	for _, x := range e.observations {
		subject := x.op.Key
		if !x.upToDate || !strings.Contains(subject, apiMsgGet) {
			continue
		}
		mustBePresent := e.stored.Before(x.during) && x.during.To < e.replicaMayLackSince
		if mustBePresent && !s.unstable(x.during) && !asksByTime(x.op) {
			ids = append(ids, x.op.ID)
		}
	}
	return ids
}

// asksByTime reports whether a get has a start time. Such a get is allowed to find nothing; see
// [getRequest.absences].
func asksByTime(op *history.Op) bool {
	var q getRequest
	return json.Unmarshal([]byte(op.Wire.Data), &q) == nil && q.Start != nil
}
