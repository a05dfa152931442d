package model

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decodes the recorded responses to message gets and direct gets into reads. A read says which messages a
// node had, and which it did not have. readcheck.go compares the reads with what the stream must hold.
//
// A read reveals more than the messages that it returns. If a request for the next message on "a" from sequence 3
// returns sequence 7, then the node had no message on "a" from 3 to 6. Each such range is an absence. An absence that
// the response does not prove could be reported as a lost message, so a response that is in doubt yields none.

// A read is a response that reveals some of a stream's contents.
type read struct {
	*call       // the recorded request, with its responses
	during Span // the node was read at some moment of this span
	// upToDate is set if the response cannot be stale. That takes a stable period, in which no fault or election can
	// have left a deposed leader behind, and a request that only the leader answers.
	upToDate   bool
	reachedSeq uint64 // the responding node had stored at least this sequence
	absences   []absence
	state      *streamState // set for a stream info only
}

// An absence says that the responding node had no message matching filter with a sequence from
// first to last, inclusive.
type absence struct {
	first, last   uint64
	filter        string
	startTime     int64 // if not 0, messages with an earlier timestamp are not covered
	nodeHadPassed bool  // the node was already beyond these sequences, so lag cannot explain the absence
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
	if !understood {
		return
	}
	m := body.Message
	if m == nil {
		if r.errCode == errNoMessage {
			s.addRead(r, q, true /* complete */)
		}
		return
	}
	// The history keeps only the length of the padding that makes a payload large.
	data := bytes.TrimLeft(m.Data, string(history.Pad))
	padding := r.Wire.Answers[0].Padding + len(m.Data) - len(data)
	s.addRead(r, q, true /* complete */, observation{
		Message: history.Message{Subject: m.Subject, Header: parseHeader(string(m.Hdrs)), Data: string(data),
			Padding: padding},
		seq:        m.Seq,
		timestamp:  m.Time.UnixNano(),
		headerSize: len(m.Hdrs),
		noHeaders:  q.NoHeaders,
	})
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
	isR1 := func(c *streamConfig) bool { return c.Replicas == 1 }
	r.upToDate = r.inStablePeriod && s.configs.always(r.during, isR1)
	var got []observation
	complete := r.errCode == statusNotFound && !s.mirrorMayRespond()
	for _, m := range r.Wire.Answers {
		if status := serverStatus(m); status != "" {
			ended := status == endOfBatch && len(got) > 0
			belowLimits := q.MaxBytes == 0 && (len(got) < q.Batch || q.Batch == 0)
			// A batch that ended below the request's limits has returned every match.
			complete = complete || ended && belowLimits
			continue
		}
		stamp, err := time.Parse(time.RFC3339Nano, lastHeaderValue(m, "Nats-Time-Stamp"))
		if lastHeaderValue(m, "Nats-Stream") != s.name || err != nil {
			return // a mirror answered
		}
		m.Subject = lastHeaderValue(m, "Nats-Subject")
		seq := parseUint(lastHeaderValue(m, "Nats-Sequence"))
		got = append(got, observation{Message: m, seq: seq, timestamp: stamp.UnixNano()})
	}
	if complete || len(got) > 0 {
		s.addRead(r, q, complete, got...)
	}
}

// lastHeaderValue returns the last value of a header, or "". A republished message has the headers of a direct get
// twice.
func lastHeaderValue(m history.Message, name string) string {
	values := m.Header[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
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
		return []absence{{first: got[0].seq + 1, last: maxSeq, filter: q.LastFor}} // the subject has nothing newer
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
		skipped := absence{first: next.first, last: x.seq - 1, filter: next.filter, startTime: next.startTime,
			nodeHadPassed: true}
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
