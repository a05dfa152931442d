package ledger

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file collects every attempt to store a message in a stream during a test run, as [history.Op] publishes.
// entries.go builds the stream's messages from them. In an Op, Key is the subject ("" if unknown), and Value
// identifies the message.
//
// The harness's test clients record their operations directly. The user's application does not, so for its streams
// the operations are derived from the traffic that a proxy recorded.

// findWrites fills s.Writes. Key-value writes are converted to publishes.
func (s *Stream) findWrites() {
	if s.App { // the application writes this stream
		s.findAppWrites()
		return
	}
	for i := range s.History.Ops {
		switch op := &s.History.Ops[i]; {
		case op.Target == s.Target && (op.Kind == history.Publish || op.Kind == history.Append):
			s.Writes = append(s.Writes, op)
		case op.Target == s.Bucket && (op.Kind == history.Put || op.Kind == history.Create || op.Kind == history.Update):
			publish := *op
			publish.Key = s.subjectIfListening("$KV." + s.Bucket + "." + op.Key)
			s.Writes = append(s.Writes, &publish)
		}
	}
}

// subjectIfListening returns subject if the stream ever listened on it. Otherwise the message was
// mapped to an unknown subject, and the result is "".
func (s *Stream) subjectIfListening(subject string) string {
	if s.Configs.Ever(wholeRun, func(c *streamConfig) bool { return c.ListensOn(subject) }) {
		return subject
	}
	return ""
}

// findAppWrites adds the application's publishes that the stream acked before the harness last read its info.
// An ack marked as a duplicate counts only if no other ack has that sequence, as when the first ack was lost.
func (s *Stream) findAppWrites() {
	lastResetAt := s.lastConfirmedResetAt()
	acked := without(s.History.Traffic, func(x *history.Traffic) bool {
		return !x.IsAcknowledged() || x.Stream != s.Name || x.Done > s.Final.At
	})
	seqHasWrite := map[uint64]bool{}
	for _, x := range acked {
		seqHasWrite[x.Seq] = seqHasWrite[x.Seq] || !x.Duplicate
	}
	mapped := false // some message is stored under a subject that the stream's configuration does not explain
	for _, x := range acked {
		if x.Duplicate && seqHasWrite[x.Seq] {
			continue
		}
		seqHasWrite[x.Seq] = true
		op := s.appWrite(x)
		held := s.item(x.Seq) // what the final read of the stream found at that sequence
		ackedAt := x.Done
		// A reset reuses sequences, so the stream may now have an equal message at this one. Keep their identities apart.
		if ackedAt < lastResetAt {
			op.Value += fmt.Sprint(" at ", ackedAt)
		}
		expectedSubject := s.StoredSubject(op.Key, span(x.At, ackedAt)) // after the stream's subject transform
		actualSubject := held.Key
		mapped = mapped || held.Value == op.Value && expectedSubject != "" && actualSubject != expectedSubject
		s.Writes = append(s.Writes, op)
	}
	if mapped { // the account maps subjects, so no published subject can be trusted
		for _, op := range s.Writes {
			op.Key = ""
		}
	}
}

// lastConfirmedResetAt returns when the stream was last deleted or rolled back, and so began to reuse its sequences,
// or 0. A reset counts only if it is confirmed and no restore undid it.
func (s *Stream) lastConfirmedResetAt() (at int64) {
	for _, c := range s.resets() {
		confirmed := c.Seen
		if _, restored := s.restoredAfter(c.To); confirmed && !restored {
			at = c.From
		}
	}
	return at
}

// appWrite converts an acked publish in the application's traffic to an operation.
func (s *Stream) appWrite(x *history.Traffic) *history.Op {
	subject := x.Subject
	if _, key, ok := strings.Cut(subject, ".API.$KV."); ok { // a write to a bucket in another domain
		subject = "$KV." + key
	}
	// Traffic without an application instance comes from a driver, one of the harness's load generators.
	op := &history.Op{
		Client:   cmp.Or(x.Instance, "a driver"),
		Kind:     history.Publish,
		Target:   s.Target,
		Key:      s.subjectIfListening(subject),
		Value:    history.AppValue(x.Stream, x.Seq, x.Digest),
		Bytes:    x.Bytes,
		TTL:      x.TTL,
		Rollup:   x.Rollup,
		Invoke:   x.At,
		Complete: x.Done,
		Outcome:  history.OK,
		Seq:      x.Seq,
	}
	switch held := s.item(x.Seq); { // what the final read of the stream found at that sequence
	// The ack is for an earlier message, whose content may differ. Older histories have a record without
	// Bytes for a message that only ends a batch.
	case x.Duplicate, x.Bytes == 0:
		op.Invoke = 0 // that message may have been sent at any time
		op.Key = ""
		op.Bytes = 0
		op.Value = cmp.Or(held.Value, op.Value)
	case s.Configs.Latest().AllowCounter: // the server replaces the payload with the counter's total
		op.Bytes = 0
		op.Value = cmp.Or(held.Value, op.Value)
	}
	return op
}

// setTestMessageTimes sets the span, publish and TTL of the messages that test clients published to
// an application's stream. They are not in the application's traffic, so their entries were marked
// Unexplained: seen by a client, but without a known publish.
func (s *Stream) setTestMessageTimes() {
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Target != s.Name || op.Kind != history.Publish || op.Outcome != history.OK || op.Dup {
			continue
		}
		if e := s.EntryAt(s.item(op.Seq).Value, op.Seq); e != nil && e.Unexplained {
			e.Stored = span(op.Invoke, op.Complete)
			e.Publish = op
			e.ttl = ttlOf(op)
		}
	}
}
