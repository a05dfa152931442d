package promise

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const (
	// errNotStored is how the record has the answer of a full stream to a publish.
	errNotStored = "nats:10077"
	// recordBytes is more than the bytes that a store adds to a message.
	recordBytes = 40
)

// Refuses returns why the stream of a workload had to refuse publishes in a run, or "". A time
// without acknowledgements is then no outage.
func (p Promises) Refuses(r *engine.Run, name string) (why string) {
	c := &claims{Promises: p, all: p.streams()}
	s := c.all.first(func(s *stream) bool { return s.Target == name })
	if s == nil {
		return ""
	}
	r.Rec.Last(func(h *history.History) {
		c.h = h
		switch d := c.described(s); {
		case d.gone && c.wasEmptied(s):
			why = "a step deleted it"
		case d.Sealed:
			why = "it is sealed"
		case c.mayHaveBeenFull(s, d):
			why = "it was full, and discards new messages"
		}
	})
	return why
}

// mayHaveBeenFull reports whether a stream refused publishes, and its limits explain that. They do
// not if it has room at the end, and nothing made that room only after the publishers had stopped.
func (c *claims) mayHaveBeenFull(s *stream, d description) bool {
	var refused int64 // the bytes of the largest one
	for _, op := range c.h.Ops {
		if op.Target == s.Target && op.Err == errNotStored {
			refused = max(refused, int64(op.Bytes)+recordBytes)
		}
	}
	if d.Discard != "new" || refused == 0 {
		return false
	}
	full := d.Msgs > 0 && int64(d.last.Msgs) >= d.Msgs || d.Bytes > 0 && int64(d.last.Bytes)+refused > d.Bytes
	readLate := slices.ContainsFunc(s.consumers, func(name string) bool { return !slices.Contains(s.consumed, name) })
	emptied := d.Age > 0 || d.TTL || d.consumes() && readLate
	return full || d.NewPerSubject || emptied && max(d.Msgs, d.Bytes) > 0
}
