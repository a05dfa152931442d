package ledger

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// findWrites fills s.Writes. Key-value writes are converted to publishes.
func (s *Stream) findWrites() {
	if s.App {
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
	if s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.Listens(subject) }) {
		return subject
	}
	return ""
}

// findAppWrites adds the application's publishes that the stream acked before its last description.
// An ack marked as a duplicate counts only if no other ack has that sequence.
func (s *Stream) findAppWrites() {
	var incarnationStart int64 // of the last incarnation
	for _, c := range s.resets() {
		if _, restored := s.restoredAfter(c.To); !restored && c.Seen {
			incarnationStart = c.From
		}
	}
	acked := without(s.History.Traffic, func(x *history.Traffic) bool {
		return !x.IsAcknowledged() || x.Stream != s.Name || x.Done > s.Last.At
	})
	seqHasWrite, mapped := map[uint64]bool{}, false
	for _, x := range acked {
		seqHasWrite[x.Seq] = seqHasWrite[x.Seq] || !x.Duplicate
	}
	for _, x := range acked {
		if x.Duplicate && seqHasWrite[x.Seq] {
			continue
		}
		seqHasWrite[x.Seq] = true
		op, held := s.appWrite(x), s.item(x.Seq)
		if x.Done < incarnationStart { // a later incarnation may have an equal message at that sequence
			op.Value += fmt.Sprint(" at ", x.Done)
		}
		stored := s.Stores(op.Key, span(x.At, x.Done))
		mapped = mapped || held.Value == op.Value && stored != "" && held.Key != stored
		s.Writes = append(s.Writes, op)
	}
	for _, op := range s.Writes {
		if mapped { // the account maps subjects, so no published subject can be trusted
			op.Key = ""
		}
	}
}

// appWrite converts an acked publish in the application's traffic to an operation.
func (s *Stream) appWrite(x *history.Traffic) *history.Op {
	subject := x.Subject
	if _, key, ok := strings.Cut(subject, ".API.$KV."); ok { // a write to a bucket in another domain
		subject = "$KV." + key
	}
	op := &history.Op{Client: cmp.Or(x.Instance, "a driver"), Kind: history.Publish, Target: s.Target,
		Key: s.subjectIfListening(subject), Value: history.AppValue(x.Stream, x.Seq, x.Digest), Bytes: x.Bytes, TTL: x.TTL,
		Rollup: x.Rollup, Invoke: x.At, Complete: x.Done, Outcome: history.OK, Seq: x.Seq}
	switch held := s.item(x.Seq); {
	case x.Duplicate, x.Bytes == 0: // the ack is for an earlier message, whose content may differ
		op.Invoke, op.Key, op.Bytes, op.Value = 0, "", 0, cmp.Or(held.Value, op.Value)
	case s.Configs.Latest().AllowCounter: // the server replaces the payload with the counter's total
		op.Bytes, op.Value = 0, cmp.Or(held.Value, op.Value)
	}
	return op
}

// setTestMessageTimes sets the span, publish and TTL of the messages that test clients published to
// an application's stream. They are not in the application's traffic, so they were added as
// Unasked.
func (s *Stream) setTestMessageTimes() {
	for i := range s.History.Ops {
		op := &s.History.Ops[i]
		if op.Target != s.Name || op.Kind != history.Publish || op.Outcome != history.OK || op.Dup {
			continue
		}
		if e := s.At(s.item(op.Seq).Value, op.Seq); e != nil && e.Unasked {
			e.Span, e.Op, e.ttl = span(op.Invoke, op.Complete), op, ttlOf(op)
		}
	}
}
