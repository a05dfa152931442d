package model

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// Headers of a publish.
const (
	headerID           = "Nats-Msg-Id"
	headerRollup       = "Nats-Rollup"
	headerTTL          = "Nats-TTL"
	headerStream       = "Nats-Expected-Stream"
	headerLastID       = "Nats-Expected-Last-Msg-Id"
	headerLastSeq      = "Nats-Expected-Last-Sequence"
	headerSubjectSeq   = "Nats-Expected-Last-Subject-Sequence"
	headerWhichSubject = "Nats-Expected-Last-Subject-Sequence-Subject"
)

// judgePublishes demands a reason for each stored message, each duplicate and each refusal.
func (s *stream) judgePublishes() {
	for _, e := range s.entries {
		// Of several attempts with one payload, another one may have stored it.
		if c := e.by; c != nil && !c.interpreted && (c.effect == yes || len(s.published[c.Wire.Data]) == 1) {
			s.judgeAdmission(c)
			s.judgeConditions(e, c)
		}
	}
	s.judgeMessageIDs()
	for _, c := range s.calls {
		switch {
		case c.api != apiPublish || c.interpreted:
		case c.ack.Duplicate:
			s.judgeDuplicate(c)
		case c.code != 0 && c.calm && !s.inherits:
			s.demand(wrongRefusal, s.mayRefuse(c), ops(c), "%v refused a publish without a cause: %s (%d).", s, c.reason,
				c.code)
		}
	}
}

// forbids returns the error codes with which a configuration refuses a publish, whatever it holds.
func forbids(x *streamConfig, c *call) (codes []int) {
	m := c.Wire.Message
	ttl, valid := semantics.ParseTTL(m.Get(headerTTL))
	_, rolls := semantics.RollUpFilter(m.Get(headerRollup), "")
	for code, refuses := range map[int]bool{
		errSealed:      x.Sealed,
		errTooLarge:    x.MaxMsgSize > 0 && int64(headerBytes(m.Header)+m.Padding+len(m.Data)) > x.MaxMsgSize,
		errWrongStream: cmp.Or(m.Get(headerStream), x.Name) != x.Name,
		errTTLDisabled: (ttl != 0 || !valid) && !x.AllowTTL,
		errInvalidTTL:  !valid,
		errRollup:      m.Get(headerRollup) != "" && (!rolls || !x.AllowRollup || x.DenyPurge),
	} {
		if refuses {
			codes = append(codes, code)
		}
	}
	slices.Sort(codes)
	return codes
}

func (s *stream) judgeAdmission(c *call) {
	var codes []int
	admits := s.configs.ever(c.window(), func(x *streamConfig) bool {
		codes = forbids(x, c)
		if x.Retention == semantics.Interest { // a message without interest is dropped unread
			codes = slices.DeleteFunc(codes, func(code int) bool { return code == errInvalidTTL || code == errTTLDisabled })
		}
		if overflows(c.Wire.Get(headerTTL)) {
			codes = slices.DeleteFunc(codes, func(code int) bool { return code == errInvalidTTL })
		}
		return len(codes) == 0 && x.Listens(c.Key)
	})
	s.demand(wronglyAccepted, admits, ops(c), "%v stored a message that its configuration forbids (codes %v).", s, codes)
}

// expectedSubject returns the filter whose last sequence a publish names, or "" if that is not
// certain.
func (s *stream) expectedSubject(c *call) string {
	return cmp.Or(c.Wire.Get(headerWhichSubject), s.storedSubject(c))
}

// expects returns the sequence in a header of a publish, and whether it has one.
func (c *call) expects(header string) (uint64, bool) {
	seq, err := strconv.ParseUint(c.Wire.Get(header), 10, 63)
	return seq, err == nil
}

// judgeConditions demands that what a stored publish expected was true.
func (s *stream) judgeConditions(e *entry, c *call) {
	if last, ok := c.expects(headerLastSeq); ok {
		s.demand(conditionIgnored, last == e.seq-1, ops(c),
			"%v stored a message at sequence %d that expected the last sequence %d.", s, e.seq, last)
	}
	if id, before := c.Wire.Get(headerLastID), s.entry(e.seq-1); id != "" && before != nil && before.by != nil {
		s.demand(conditionIgnored, before.by.Wire.Get(headerID) == id, ops(before.by, c),
			"%v stored a message at sequence %d that expected another last message id.", s, e.seq)
	}
	last, ok := c.expects(headerSubjectSeq)
	filter := s.expectedSubject(c)
	if !ok || filter == "" {
		return
	}
	named := s.entry(last)
	mayHaveHad := named != nil && last < e.seq && named.mayMatch(filter) && named.may(c.window())
	s.demand(conditionIgnored, last == 0 || mayHaveHad, ops(c),
		"%v stored a message at sequence %d that expected sequence %d, which its subject did not have.", s, e.seq, last)
	for _, newer := range slices.Backward(s.between(last+1, e.seq-1)) {
		if newer.precedes(e) && newer.matches(filter) {
			what := "subject"
			if inFlight := newer.stored.To >= c.Invoke; inFlight && filter != newer.Subject {
				what = "wildcard filter" // these words tell a known bug
			}
			s.demand(conditionIgnored, false, ops(newer.by, c),
				"%v stored a message at sequence %d that expected sequence %d, and its %s was at %d.%s", s, e.seq,
				last, what, newer.seq, s.returned(newer, newer.held))
			return
		}
	}
}

// judgeMessageIDs demands that a message id is stored once within the duplicate window.
func (s *stream) judgeMessageIDs() {
	last := map[string]*entry{}
	for _, e := range s.entries {
		if e.by == nil || e.by.Wire.Get(headerID) == "" {
			continue
		}
		id := e.by.Wire.Get(headerID)
		first := last[id]
		if last[id] = e; first == nil {
			continue
		}
		both := span(first.stored.From, e.stored.To)
		// A node that starts or catches up learns the ids from the messages that are left.
		unlearned := s.troubled(both) && first.excused <= both.To
		s.demand(storedTwice, unlearned || !both.Before(s.clocks) || s.configs.ever(both, func(c *streamConfig) bool {
			return both.To-both.From+clockSlack >= c.Duplicates
		}), ops(first.by, e.by), "%v stored one message id at sequences %d and %d, within its duplicate window.", s,
			first.seq, e.seq)
	}
}

func (s *stream) judgeDuplicate(c *call) {
	e, id := s.entry(c.ack.Seq), c.Wire.Get(headerID)
	if e == nil || e.by == nil {
		return
	}
	if !s.demand(wrongDuplicate, id != "" && e.by.Wire.Get(headerID) == id, ops(e.by, c),
		"%v dropped a message as a duplicate of sequence %d, which has another id.", s, e.seq) {
		return
	}
	age := span(e.stored.To, c.Invoke)
	s.demand(wrongDuplicate, s.troubled(age) || !age.Before(s.clocks) || len(s.configs) > 1 ||
		age.To-age.From <= s.configs[0].value.Duplicates+semantics.ExpiryGrace ||
		s.configs[0].by.effect != yes, ops(e.by, c),
		"%v dropped a message as a duplicate of sequence %d, long after its duplicate window.", s, e.seq)
}

// alone reports whether no other message can have been on its way into the stream during a call.
func (s *stream) alone(c *call) bool {
	overlaps := func(o *call) bool {
		during := o.window()
		if o.interpreted { // a batch is stored after its answers
			during.To = o.spread
		}
		return o != c && o.api == apiPublish && during.Overlaps(c.window())
	}
	return !s.generates() && !slices.ContainsFunc(s.calls, overlaps) && !slices.ContainsFunc(s.strays, overlaps)
}

// mayRefuse reports whether the state may justify the refusal of a publish. It does not know all
// codes.
func (s *stream) mayRefuse(c *call) bool {
	switch c.code {
	case errSealed, errTooLarge, errWrongStream, errTTLDisabled, errInvalidTTL, errRollup:
		return s.configs.ever(c.window(), func(x *streamConfig) bool {
			return slices.Contains(forbids(x, c), c.code) || c.code == errTooLarge && x.MaxMsgSize > 0 && len(c.Wire.Header) > 0
		})
	case errWrongLastSeq:
		// membershipd turns an expected id into an expected sequence.
		return !s.alone(c) || s.mayMiss(c) || c.Wire.Get(headerLastID) != "" && s.mayMissID(c)
	case errWrongLastUnknown, errDuplicateInWork: // another publish is not yet committed
		return !s.alone(c)
	case errWrongLastID:
		return !s.alone(c) || s.mayMissID(c)
	case errStore:
		return !strings.HasPrefix(c.reason, "maximum") || s.mayBeFull(c)
	}
	return true
}

// lastBefore returns the last entry that can have been stored during a call, or nil.
func (s *stream) lastBefore(c *call) *entry {
	for _, e := range slices.Backward(s.entries) {
		if e.stored.From <= c.latest {
			return e
		}
	}
	return nil
}

// mayMissID reports whether the last message may have had another id than a publish expected.
func (s *stream) mayMissID(c *call) bool {
	last := s.lastBefore(c)
	return last == nil || last.by == nil || last.by.Wire.Get(headerID) != c.Wire.Get(headerLastID) ||
		!last.must(c.window()) || s.troubled(span(last.stored.From, c.Invoke))
}

// mayMiss reports whether a sequence that a publish expected may have been wrong.
func (s *stream) mayMiss(c *call) bool {
	last, has := s.lastBefore(c), s.firstSeq()-1
	if last != nil {
		has = last.seq
	}
	if s.open <= c.latest || last != nil && !last.stored.Before(c.window()) {
		return true
	}
	if want, ok := c.expects(headerLastSeq); c.Wire.Get(headerLastSeq) != "" && (!ok || want != has) {
		return true
	}
	if c.Wire.Get(headerSubjectSeq) == "" {
		return false
	}
	want, ok := c.expects(headerSubjectSeq)
	filter, named := s.expectedSubject(c), s.entry(want)
	if !ok || filter == "" {
		return true
	}
	if want > 0 && (named == nil || !named.matches(filter) || !named.must(c.window())) {
		return true // the subject may lack the expected message
	}
	mayBeInSubject := func(e *entry) bool { return e.may(c.window()) && e.mayMatch(filter) }
	return slices.ContainsFunc(s.between(want+1, has), mayBeInSubject)
}

// mayBeFull reports whether a limit with the policy to discard new messages may have left no room.
func (s *stream) mayBeFull(c *call) bool {
	const record = 128 // more than a store adds to a message
	t, crowded := s.tally(c.window()), !s.alone(c) || s.open <= c.latest
	size := int64(len(c.Key) + headerBytes(c.Wire.Header) + c.Wire.Padding + len(c.Wire.Data) + record)
	return s.configs.ever(c.window(), func(x *streamConfig) bool {
		ofSubject := t.subjects[x.Stores(c.Key)].Most + t.subjects[""].Most
		atMaxMsgs := x.MaxMsgs > 0 && t.msgs.Most >= x.MaxMsgs
		atMaxBytes := x.MaxBytes > 0 && t.bytes.Most+size > x.MaxBytes
		atMaxPerSubject := x.NewPerSubject && ofSubject >= x.MaxPerSubject
		atLimit := atMaxMsgs || atMaxBytes || atMaxPerSubject
		return x.DiscardsNew() && (crowded || atLimit)
	})
}
