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

// read is an answer about what a stream holds.
type read struct {
	*call
	during  Span
	fresh   bool   // the only leader answered
	reached uint64 // the node that answered had stored this sequence
	lacks   []absence
	state   *streamState // of a stream's info
}

// absence says that the stream had no message of a filter between two sequences, both included.
type absence struct {
	first, last uint64
	filter      string
	from        int64 // it says nothing about messages with an earlier timestamp
	passed      bool  // the node had stored all these sequences, however far it lags
}

// endless is a sequence beyond all others.
const endless = math.MaxUint64

// get is the request for one or more messages.
type get struct {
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

// findReads decodes the answers that show messages, or their absence.
func (s *stream) findReads() {
	for _, c := range s.calls {
		if c.answered == forever {
			continue
		}
		r := &read{call: c, during: span(c.Invoke, max(c.answered, c.Complete)), fresh: c.calm}
		switch c.api {
		case apiInfo:
			s.readInfo(r)
		case apiMsgGet:
			s.readMessage(r)
		case apiDirectGet:
			s.readDirect(r)
		}
	}
}

func (s *stream) readMessage(r *read) {
	q, understood := request[get](r.call)
	q.MultiLast = nil // only a direct get has it
	body, _ := answer[struct {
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
		data := bytes.TrimLeft(m.Data, string(history.Pad))
		s.addRead(r, q, true, sighting{seq: m.Seq, time: m.Time.UnixNano(), header: len(m.Hdrs), bare: q.NoHeaders,
			Message: history.Message{Subject: m.Subject, Header: parseHeader(string(m.Hdrs)), Data: string(data),
				Padding: r.Wire.Answers[0].Padding + len(m.Data) - len(data)}})
	case r.code == errNoMessage:
		s.addRead(r, q, true)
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

func (s *stream) readDirect(r *read) {
	const notFound, endOfBatch = 404, "204"
	q, understood := request[get](r.call)
	if q.LastFor = cmp.Or(r.rest, q.LastFor); !understood || q.NoHeaders {
		return
	}
	r.fresh = r.calm && s.configs.always(r.during, func(c *streamConfig) bool { return c.Replicas == 1 })
	var got []sighting
	complete := r.code == notFound && !s.mirroredDirectly()
	for _, m := range r.Wire.Answers {
		last := func(name string) string { // a republished message has these headers twice
			values := append([]string{""}, m.Header[name]...)
			return values[len(values)-1]
		}
		if status := serverStatus(m); status != "" {
			ended := status == endOfBatch && len(got) > 0
			belowLimits := q.MaxBytes == 0 && (len(got) < q.Batch || q.Batch == 0)
			complete = complete || ended && belowLimits
			continue
		}
		stamp, err := time.Parse(time.RFC3339Nano, last("Nats-Time-Stamp"))
		if last("Nats-Stream") != s.name || err != nil {
			return // a mirror answered
		}
		m.Subject = last("Nats-Subject")
		got = append(got, sighting{Message: m, seq: number(last("Nats-Sequence")), time: stamp.UnixNano()})
	}
	if complete || len(got) > 0 {
		s.addRead(r, q, complete, got...)
	}
}

// mirroredDirectly reports whether a mirror may answer direct gets for the stream.
func (s *stream) mirroredDirectly() bool {
	return slices.ContainsFunc(s.streams, func(o *stream) bool {
		return o.configs.ever(since(0), func(c *streamConfig) bool { return c.Mirror != nil && c.Mirror.Name == s.name })
	})
}

// addRead adds the messages of an answer, and the absences that follow from it. The answer is
// complete if no limit of the request has cut it short.
func (s *stream) addRead(r *read, q get, complete bool, got ...sighting) {
	malformed := q.malformed()
	for i, x := range got {
		x.op, x.during, x.fresh = r.Op, r.during, r.fresh
		s.demand(wrongMessage, malformed || q.selects(x) && (i == 0 || x.seq > got[i-1].seq), ops(r.call),
			"%v answered a get with sequence %d, which the request does not select.", s, x.seq)
		s.see(x)
		r.reached = max(r.reached, x.seq)
	}
	s.reads = append(s.reads, r)
	if !malformed {
		r.lacks = q.absences(got, complete)
	}
}

// malformed reports whether the request has a value for which NATS promises no particular answer.
func (q get) malformed() bool {
	badFilter := !semantics.WellFormed(q.LastFor, q.NextFor) || !semantics.WellFormed(q.MultiLast...) ||
		slices.Contains(q.MultiLast, "")
	negativeLimit := q.Batch < 0 || q.MaxBytes < 0
	startOverflows := q.Start != nil && !q.Start.Equal(time.Unix(0, q.Start.UnixNano()))
	return badFilter || negativeLimit || startOverflows
}

func (q get) selects(x sighting) bool {
	matches := func(filter string) bool { return filter == "" || history.Matches(filter, x.Subject) }
	switch {
	case len(q.MultiLast) > 0:
		return slices.ContainsFunc(q.MultiLast, matches) && (q.UpToSeq == 0 || x.seq <= q.UpToSeq)
	case q.exact():
		return x.seq == q.Seq
	}
	return matches(q.LastFor) && matches(q.NextFor) && x.seq >= q.Seq
}

func (q get) exact() bool {
	return q.Seq > 0 && q.NextFor == "" && q.Batch == 0 && len(q.MultiLast) == 0
}

func (q get) absences(got []sighting, complete bool) (all []absence) {
	switch {
	case len(q.MultiLast) > 0:
		return q.absencesOfMany(got, complete)
	case q.LastFor != "" && len(got) > 0:
		return []absence{{first: got[0].seq + 1, last: endless, filter: q.LastFor}}
	case q.LastFor != "":
		return []absence{{last: endless, filter: q.LastFor}}
	case q.exact() && len(got) == 0:
		return []absence{{first: q.Seq, last: q.Seq}}
	case q.Start != nil && q.NextFor == "" && q.Batch == 0 && len(got) == 0:
		return nil // the server looks up a sequence first, and its message may be gone
	}
	next := absence{first: q.Seq, last: endless, filter: q.NextFor}
	if q.Start != nil {
		next.from = q.Start.UnixNano()
	}
	for _, x := range got {
		all, next.first = append(all, absence{next.first, x.seq - 1, next.filter, next.from, true}), x.seq+1
	}
	if complete && (len(got) == 0 || q.Batch > 0) {
		all = append(all, next)
	}
	return all
}

// absencesOfMany are those of a request for the last messages of several subjects.
func (q get) absencesOfMany(got []sighting, complete bool) (all []absence) {
	if q.UpToTime != nil {
		return nil
	}
	last := cmp.Or(q.UpToSeq, endless)
	for _, x := range got {
		all = append(all, absence{first: x.seq + 1, last: last, filter: x.Subject})
	}
	if complete && len(got) == 0 && q.Seq == 0 {
		for _, filter := range q.MultiLast {
			all = append(all, absence{last: last, filter: filter})
		}
	}
	return all
}

// lacking calls f with each entry that the node which answered a read had stored, and did not hold.
func (s *stream) lacking(r *read, f func(*entry)) {
	stored := r.during
	if !r.fresh {
		stored.From -= semantics.WireSpreads
	}
	recent := !s.troubled(stored) || r.Invoke >= s.audit && r.calm
	for _, a := range r.lacks {
		for _, e := range s.between(a.first, a.last) {
			reachedNode := a.passed || recent && e.stored.Before(stored)
			afterStartTime := a.from == 0 || e.time >= a.from && !s.hadWrongClock()
			if reachedNode && e.matches(a.filter) && afterStartTime {
				f(e)
			}
		}
	}
}

// noteAbsences takes the leader's word for what is gone.
func (s *stream) noteAbsences(r *read) {
	if r.fresh {
		s.lacking(r, func(e *entry) { e.gone(r.during.To, "") })
	}
}

// judgeReads demands that each read finds what must be there, and nothing that must be gone.
func (s *stream) judgeReads() {
	blamed := map[*entry]bool{}
	for _, r := range s.reads {
		reported := map[string]bool{} // one loss for each past, so that a known bug hides no other
		s.examine(ackedMissing)
		s.lacking(r, func(e *entry) {
			if r.during.To >= e.removed.From || !r.fresh && r.during.To >= e.excused || blamed[e] {
				return
			}
			if e.removed.To < e.held && e.held <= r.during.To {
				return // it was rightly gone; judgePresence blames the node that still had it
			}
			met := s.met(e, r.during.To)
			if !reported[met] {
				s.reportAbsence(r, e, met)
			}
			blamed[e], reported[met] = true, true
		})
	}
	for _, e := range s.entries {
		if blamed[e] {
			continue
		}
		if !s.judgePresence(e) {
			break // one removal that did not happen leaves many entries
		}
	}
	var firm []int64
	for _, e := range s.entries {
		firm = append(firm, s.firmGets(e)...)
		e.removed.From = min(e.removed.From, e.removed.To) // later rules need not repeat a violation
	}
	if len(firm) > 0 && s.selected() {
		s.report.Firm = append(s.report.Firm, firm)
	}
}

func (s *stream) reportAbsence(r *read, e *entry, met string) {
	what := fmt.Sprintf("sequence %d", e.seq)
	if ttl := e.Get(headerTTL); ttl != "" {
		what += " with the TTL " + ttl
	}
	switch evidence := ops(e.by, r.call); {
	case !r.fresh:
		s.demand(ackedMissing, false, evidence, "%v has a replica that lacks %s, which nothing removed.%s", s, what, met)
	case e.held > r.during.To && e.excused <= r.during.To:
		s.demand(cameBack, false, append(evidence, e.heldBy), "%v had removed %s, and later had it again.%s", s, what,
			s.returned(e, e.held))
	case e.held > r.during.To:
		s.demand(ackedMissing, false, append(evidence, e.heldBy), "%v did not find %s, and later had it again.%s", s, what,
			met)
	case e.by != nil && e.by.effect == yes:
		s.demand(ackedMissing, false, evidence, "%v lost %s, which it had acknowledged and nothing removed.%s", s, what, met)
	default:
		s.demand(ackedMissing, false, evidence, "%v lost %s, which it had stored and nothing removed.%s", s, what, met)
	}
}

// judgePresence demands that no client finds an entry after its removal.
func (s *stream) judgePresence(e *entry) bool {
	if e.removed.To == forever {
		return true
	}
	cause := cmp.Or(e.cause, "it was gone")
	s.examine(cameBack)
	if e.held > e.removed.To {
		return s.demand(cameBack, false, append(ops(e.by), e.heldBy), "%v still had sequence %d after %s.%s", s, e.seq,
			cause, s.returned(e, e.held))
	}
	for _, x := range e.seen {
		if x.fresh || !strings.Contains(x.op.Key, apiDirectGet) || s.troubled(x.during) {
			continue
		}
		if x.during.From > s.trouble.FirstGap(e.removed.To, semantics.ExpiryGrace).To {
			return s.demand(cameBack, false, append(ops(e.by), x.op),
				"%v has a replica that still had sequence %d after %s.%s", s, e.seq, cause, s.returned(e, x.during.From))
		}
	}
	return true
}

func (s *stream) firmGets(e *entry) (ids []int64) {
	if e.by == nil || e.by.interpreted || e.by.effect != yes {
		return nil
	}
	for _, x := range e.seen {
		if x.fresh && strings.Contains(x.op.Key, apiMsgGet) && e.stored.Before(x.during) && x.during.To < e.excused &&
			!s.troubled(x.during) && !asksByTime(x.op) {
			ids = append(ids, x.op.ID)
		}
	}
	return ids
}

// asksByTime reports whether a get may rightly find nothing, see [get.absences].
func asksByTime(op *history.Op) bool {
	var q get
	return json.Unmarshal([]byte(op.Wire.Data), &q) == nil && q.Start != nil
}
