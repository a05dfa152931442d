package ledger

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// findWrites collects the attempts to store a message, as publishes.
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
			publish.Key = s.listened("$KV." + s.Bucket + "." + op.Key)
			s.Writes = append(s.Writes, &publish)
		}
	}
}

// listened returns a subject if the stream takes it, and otherwise "": something has mapped it.
func (s *Stream) listened(subject string) string {
	if s.Configs.Ever(since(0), func(c *streamConfig) bool { return c.Listens(subject) }) {
		return subject
	}
	return ""
}

// findAppWrites takes the publishes that the stream had acknowledged to the application before it was
// read back.
func (s *Stream) findAppWrites() {
	var began int64 // the stream's last life
	for _, c := range s.resets() {
		if _, restored := s.restoredAfter(c.To); !restored && c.Seen {
			began = c.From
		}
	}
	acked := without(s.History.Traffic, func(x *history.Traffic) bool {
		return !x.IsAcknowledged() || x.Stream != s.Name || x.Done > s.Last.At
	})
	known, mapped := map[uint64]bool{}, false
	for _, x := range acked {
		known[x.Seq] = known[x.Seq] || !x.Duplicate
	}
	for _, x := range acked {
		if x.Duplicate && known[x.Seq] {
			continue
		}
		known[x.Seq] = true
		op, held := s.appWrite(x), s.item(x.Seq)
		if x.Done < began { // a later life may have an equal message at that sequence
			op.Value += fmt.Sprint(" at ", x.Done)
		}
		stored := s.Stores(op.Key, span(x.At, x.Done))
		mapped = mapped || held.Value == op.Value && stored != "" && held.Key != stored
		s.Writes = append(s.Writes, op)
	}
	for _, op := range s.Writes {
		if mapped { // by the account, to another subject of the stream
			op.Key = ""
		}
	}
}

func (s *Stream) appWrite(x *history.Traffic) *history.Op {
	subject := x.Subject
	if _, key, ok := strings.Cut(subject, ".API.$KV."); ok { // of a bucket in another domain
		subject = "$KV." + key
	}
	op := &history.Op{Client: cmp.Or(x.Instance, "a driver"), Kind: history.Publish, Target: s.Target,
		Key: s.listened(subject), Value: history.AppValue(x.Stream, x.Seq, x.Digest), Bytes: x.Bytes, TTL: x.TTL,
		Rollup: x.Rollup, Invoke: x.At, Complete: x.Done, Outcome: history.OK, Seq: x.Seq}
	switch held := s.item(x.Seq); {
	case x.Duplicate, x.Bytes == 0: // the ack is of an earlier message, perhaps with other content
		op.Invoke, op.Key, op.Bytes, op.Value = 0, "", 0, cmp.Or(held.Value, op.Value)
	case s.Configs.Latest().AllowCounter: // the server writes the sum into it
		op.Bytes, op.Value = 0, cmp.Or(held.Value, op.Value)
	}
	return op
}

// dateTestMessages gives the test clients' messages in a stream of the application their times.
func (s *Stream) dateTestMessages() {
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
