package promise

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file tells a stream that rightly rejects publishes from a stream that is unavailable, so that a test does
// not report a full, sealed or deleted stream as an outage.

const (
	// errNotStored is the error that the history records for a publish that a full stream rejected.
	errNotStored = "nats:10077"
	// recordOverhead is a generous estimate of the bytes that the store adds to each message.
	recordOverhead = 40
)

// WhyRefusesPublishes returns why the named stream was right to reject publishes during the run, or "" if there
// is no such reason. With a reason, a period without acks does not count as an outage.
func (p Promises) WhyRefusesPublishes(r *engine.Run, name string) (why string) {
	c := &claimBuilder{Promises: p, all: p.streams()}
	s := c.all.first(func(s *stream) bool { return s.Target == name })
	if s == nil {
		return ""
	}
	r.Rec.Last(func(h *history.History) {
		c.h = h
		// s is what the test plan says about the stream, and d is its configuration and size at the end of the run.
		switch d := c.finalDescription(s); {
		case d.gone && c.wasEmptied(s): // by a step of the plan, not by a failure
			why = "a step deleted it"
		case d.Sealed:
			why = "it is sealed"
		case c.mayHaveBeenFull(s, d):
			why = "it was full, and discards new messages"
		}
	})
	return why
}

// mayHaveBeenFull reports whether the stream rejected publishes and its limits can explain that.
// The history shows the stream's final size, so a stream with room at the end qualifies only if it
// has a per-subject limit, or if the room may have appeared after the publishers stopped: through
// expiry, or through a consumer that is read only at the end.
func (c *claimBuilder) mayHaveBeenFull(s *stream, final description) bool {
	var rejectedBytes int64 // the stored size of the largest rejected message
	for _, op := range c.h.Ops {
		if op.Target == s.Target && op.Err == errNotStored {
			rejectedBytes = max(rejectedBytes, int64(op.Bytes)+recordOverhead)
		}
	}
	if final.Discard != "new" || rejectedBytes == 0 {
		return false
	}
	atMaxMsgs := final.MaxMsgs > 0 && int64(final.last.Msgs) >= final.MaxMsgs
	atMaxBytes := final.MaxBytes > 0 && int64(final.last.Bytes)+rejectedBytes > final.MaxBytes
	// A consumer that no workload read during the run is read only at the end, and its acks make room then.
	readLate := slices.ContainsFunc(s.consumers, func(name string) bool { return !slices.Contains(s.readConsumers, name) })
	mayHaveShrunk := final.MaxAge > 0 || final.TTL || final.removesOnAck() && readLate
	hasSizeLimit := final.MaxMsgs > 0 || final.MaxBytes > 0
	fullEarlier := mayHaveShrunk && hasSizeLimit
	return atMaxMsgs || atMaxBytes || final.NewPerSubject || fullEarlier
}
