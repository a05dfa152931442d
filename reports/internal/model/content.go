package model

import (
	"cmp"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// rewritten reports whether the server may change or drop a header before it stores a message.
func rewritten(header string) bool {
	return strings.HasPrefix(header, "Nats-") && header != headerID && header != headerRollup
}

func rewritesHeader(m history.Message) bool {
	for name := range m.Header {
		if rewritten(name) {
			return true
		}
	}
	return false
}

// compareWithPublish demands that a client reads what the publisher of an entry sent.
func (s *stream) compareWithPublish(e *entry, x sighting) {
	sent, both := e.by.Wire.Message, []*history.Op{e.by.Op, x.op}
	if !x.partial && x.Data != sent.Data && len(s.published[x.Data]) > 0 {
		s.demand(sequenceReused, false, both, "%v has another message at sequence %d than the one that it acknowledged.",
			s, e.seq)
		return
	}
	same := x.partial || x.Data == sent.Data && x.Padding == sent.Padding
	for name, values := range sent.Header {
		same = same && (x.bare || rewritten(name) || slices.Equal(values, x.Header[name]))
	}
	s.demand(contentChanged, same, both, "%v changed the payload or the headers of sequence %d.", s, e.seq)
	s.demand(contentChanged, x.Subject == "" || s.configs.ever(e.by.window(), func(c *streamConfig) bool {
		return c.Stores(e.by.Key) == x.Subject || c.Stores(e.by.Key) == ""
	}), both, "%v has sequence %d under the subject %s. Its configuration gives a publish to %s another one.", s,
		e.seq, x.Subject, e.by.Key)
}

// compareWithSightings demands that all readers of a sequence get the same message.
func (s *stream) compareWithSightings(e *entry, x sighting) {
	if len(e.seen) == 0 {
		return
	}
	was := e.seen[len(e.seen)-1]
	both := []*history.Op{was.op, x.op}
	sameSubject := x.Subject == was.Subject || x.Subject == "" || was.Subject == ""
	samePayload := x.partial || was.partial || x.Data == was.Data && x.Padding == was.Padding
	same := sameSubject && samePayload
	compared := e.by != nil && !e.by.interpreted // with the publish
	if s.demand(sequenceReused, same || compared, both, "%v gave two different messages for sequence %d.", s, e.seq) {
		s.demand(contentChanged, x.time == 0 || e.time == 0 || x.time == e.time || s.inherits, both,
			"%v gave two different timestamps for sequence %d.", s, e.seq)
	}
}

// findPublishers finds, by its payload, the publish of each entry that no ack explains.
func (s *stream) findPublishers() {
	placed, mine := map[*history.Op]*entry{}, map[*history.Op]*call{}
	for _, c := range s.all() {
		mine[c.Op] = c
	}
	for _, e := range s.entries {
		if e.by != nil {
			placed[e.by.Op] = e
		}
	}
	for _, e := range s.entries {
		i := slices.IndexFunc(e.seen, func(x sighting) bool { return !x.partial && x.Data != "" })
		if i >= 0 { // a message without a publisher breaks one of these
			s.examine(neverSent)
			s.examine(refusedStored)
			s.examine(cameBack)
		}
		if e.by != nil || i < 0 {
			continue
		}
		sent := s.published[e.seen[i].Data]
		k := slices.IndexFunc(sent, func(c *call) bool {
			undecided := mine[c.Op] != nil && mine[c.Op].effect == maybe && placed[c.Op] == nil
			if !undecided || c.Invoke > e.stored.To {
				return false
			}
			// A message that the server has made may have the same payload, under another subject.
			return !s.generates() || cmp.Or(s.storedSubject(c), e.Subject) == e.Subject
		})
		if k < 0 {
			s.judgeStranger(e, e.seen[i], placed)
			continue
		}
		e.by, placed[sent[k].Op] = mine[sent[k].Op], e
		if !e.by.interpreted && len(sent) == 1 {
			s.compareWithPublish(e, e.seen[i])
		}
	}
}

// mayHaveMade reports whether a message may come from the past of the stream, or from the server.
func (s *stream) mayHaveMade(x sighting) bool {
	republished := x.Get("Nats-Stream") != "" && x.Get("Nats-Stream") != s.name
	sourced := x.bare || x.Get("Nats-Stream-Source") != ""
	return s.inherits || republished || x.Get("Nats-Scheduler") != "" ||
		slices.ContainsFunc(s.published[x.Data], func(c *call) bool { return c.interpreted }) ||
		s.configs.ever(since(0), func(c *streamConfig) bool {
			return c.Mirror != nil || c.AllowCounter || len(c.Sources) > 0 && sourced
		})
}

// judgeStranger judges a stored message that no publish with an open outcome explains.
func (s *stream) judgeStranger(e *entry, x sighting, placed map[*history.Op]*entry) {
	sent := s.published[x.Data]
	if s.mayHaveMade(x) {
		return
	}
	if len(sent) == 0 {
		s.demand(neverSent, false, []*history.Op{x.op}, "%v has a message at sequence %d that no client sent.", s, e.seq)
		return
	}
	for _, c := range sent {
		if other := placed[c.Op]; other != nil {
			s.demand(storedTwice, false, []*history.Op{c.Op, x.op}, "%v stored one publish twice, at sequences %d and %d.",
				s, other.seq, e.seq)
			return
		}
	}
	c := sent[len(sent)-1]
	switch both := []*history.Op{c.Op, x.op}; {
	case c.effect == no:
		s.demand(refusedStored, false, both, "%v has a message at sequence %d that it had refused.", s, e.seq)
	case c.latest < s.alive.From:
		s.demand(cameBack, false, both, "%v has a message at sequence %d from before its creation.", s, e.seq)
	default:
		s.demand(neverSent, false, both, "%v has a message at sequence %d that no client sent to it.", s, e.seq)
	}
}

// skipped returns the highest sequence up to which a purge may have moved the end of the stream.
func (s *stream) skipped() (seq uint64) {
	for _, c := range slices.Concat(s.calls, s.strays) {
		if c.api == apiPurge {
			r, _ := request[purge](c)
			seq = max(seq, r.Seq)
		}
	}
	return seq
}

// judgeHoles demands a publish for each sequence whose publisher is unknown.
func (s *stream) judgeHoles(holes []*entry) {
	if s.generates() {
		return
	}
	left, skipped := len(s.unplaced), s.skipped()
	for _, v := range s.configs { // any of the creations may have made this life
		skipped = max(skipped, v.value.FirstSeq)
	}
	for _, e := range holes {
		if e.seq < skipped || len(e.seen) > 0 {
			continue
		}
		left--
		if !s.demand(sequenceGap, left >= 0 && slices.ContainsFunc(s.unplaced, func(c *call) bool {
			return c.Invoke <= e.stored.To
		}), nil, "%v used up sequence %d, and no publish can have got it.", s, e.seq) {
			return
		}
	}
}
