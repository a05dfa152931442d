package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds messages that a copy stored twice, even though it did not hold both at the end. A
// limit or a consumer may have removed the first one, so the read-back alone would not show the
// duplicate.
//
// A copy is a stream that mirrors or sources another stream, its origin, over a [Link]. A value identifies a
// message, and the read-back is the harness's read of the whole stream at the end. For example, if a consumer
// receives value "m7" at sequence 7 and later at sequence 12, the source has copied it twice. The second
// [Entry] is then marked Unexplained, because the origin accounts for only one.

// A Recopy is a message that clients saw at two sequences of a copy.
type Recopy struct {
	Value               string
	FirstSeq, SecondSeq uint64
	At                  int64 // when the message was seen at SecondSeq
	// Crashed reports whether a node may have lost its position in the origin in the meantime.
	Crashed bool
}

// An observation is a message that a client saw in the stream, with its sequence and the time.
type observation struct {
	value string
	seq   uint64
	at    int64
}

// observations returns the messages of all reads, deliveries and read-backs, in time order.
func (s *Stream) observations() (seen []observation) {
	h := s.History
	for i := range h.Ops {
		op := &h.Ops[i]
		reads := op.Kind == history.Get || op.Kind == history.Lookup
		if reads && op.Target == s.Target && op.Outcome == history.OK {
			seen = append(seen, observation{value: op.Value, seq: op.Seq, at: op.Complete})
		}
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; d.Target == s.Target {
			seen = append(seen, observation{value: d.Value, seq: d.Seq, at: d.At})
		}
	}
	for _, it := range h.Items {
		if it.Target == s.Target {
			seen = append(seen, observation{value: it.Value, seq: it.Seq, at: s.ReadBack.At})
		}
	}
	slices.SortStableFunc(seen, func(a, b observation) int { return cmp.Compare(a.at, b.at) })
	return seen
}

// Recopies returns the messages that were copied twice. It omits duplicates that a retry or a
// recreated link may explain, and those that are both in the read-back.
func (s *Stream) Recopies() (recopies []Recopy) {
	firstSeqs := map[string]uint64{}
	checked := map[string]bool{}
	crashes := s.crashes()
	for _, x := range s.observations() {
		firstSeq := cmp.Or(firstSeqs[x.value], x.seq)
		firstSeqs[x.value] = firstSeq
		if x.seq <= firstSeq || checked[x.value] {
			continue
		}
		checked[x.value] = true
		explained := without(s.ByValue[x.value], func(e *Entry) bool { return e.Unexplained })
		holdsBoth := s.item(firstSeq).Value == x.value && s.item(x.seq).Value == x.value
		if len(explained) != 1 || holdsBoth { // only a message that should exist exactly once counts
			continue
		}
		e := explained[0]
		// A duplicate is wrong only if the message came over a link, and no retried publish can have stored it twice.
		if during := span(e.Stored.From, x.at); e.IsCopy() && e.AtMostOnce && !s.mayStartOver(e, during) {
			recopies = append(recopies, Recopy{Value: x.value, FirstSeq: firstSeq, SecondSeq: x.seq, At: x.at,
				Crashed: crashes.Overlap(during)})
		}
	}
	return recopies
}

// mayStartOver reports whether any link that an entry was copied over may have been recreated or
// given a new start within a span.
func (s *Stream) mayStartOver(e *Entry, during Span) bool {
	l := e.Link
	if l == nil {
		return false
	}
	sameStart := func(src semantics.Source) bool {
		return l.matches(src) && src.StartSeq == l.StartSeq && src.StartTime == l.StartTime
	}
	hasLink := func(c *streamConfig) bool { return slices.ContainsFunc(c.Origins(), sameStart) }
	added := slices.IndexFunc(s.Configs, func(v version[streamConfig]) bool {
		return v.config != nil && hasLink(v.config)
	})
	// Versions of the configuration from before the link was first added do not count as its removal.
	return !s.Configs[added:].Always(during, hasLink) || l.Origin.mayStartOver(e.Origin, during)
}

// crashes returns the times in which a node may have forgotten what the stream, or a copy that feeds it, had copied.
func (s *Stream) crashes() semantics.Spans {
	// Any fault that loses unsynced writes or stored data can cause this. With memory storage, so can any fault that ends
	// the process.
	traits := semantics.LosesBuffers | history.FaultLosesData
	for _, o := range s.Streams {
		// A duplicate can arise in s itself, or in any upstream stream that is a copy too. The number of streams bounds the
		// length of the chain that s.reaches follows.
		mayDuplicate := o == s || len(o.Links) > 0 && s.reaches(o, len(s.Streams))
		if mayDuplicate && o.Configs.Latest().Storage == "memory" {
			traits |= history.FaultEndsProcess
		}
	}
	times := semantics.FaultsWith(s.History, traits)
	for _, e := range s.History.Events {
		abrupt := e.Name == semantics.NodeKilled || e.Name == semantics.NodeWiped
		memoryEmptied := e.Name == semantics.NodeStarted && traits.Has(history.FaultEndsProcess)
		if e.Kind == "node" && (abrupt || memoryEmptied) {
			times = append(times, span(e.At, e.At))
		}
	}
	return times.Merged()
}
