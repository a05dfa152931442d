package conduct

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file groups publishes into messages, on two levels. Attempts with the same Nats-Msg-Id on a
// stream are one message. Messages with the same content share an equalMessages, which is how retries
// without a stable ID are recognized.
//
// Each attempt is a record (traffic) of a proxy between the application and NATS. A record has digests in place of the
// payload.

// slowAckThreshold is how long an ack may take before we assume that the client may have timed out. The checks
// also use it as the margin for calls and messages in flight.
const slowAckThreshold = second / 4

// content is what makes two publishes look like the same message: the stream, the subject, and a rule's
// key or else a digest.
type content struct {
	stream, subject, key string
	digest               uint64
}

// payloadDigest returns the digest of the payload without the headers. x.Digest covers the payload and the
// application's headers. x.Payload covers the payload alone, and is 0 if there are no such headers.
func payloadDigest(x *traffic) uint64 { return cmp.Or(x.Payload, x.Digest) }

// contentFinder returns a function that computes a record's content.
//
// Whether headers belong to the content is a heuristic. A header such as a trace ID may differ between the attempts of
// one message, but another header may be all that distinguishes two messages. So it is decided for each subject family
// (the subject with its IDs replaced by "*"): headers are ignored if, among the publishes that did not need a
// retry, hardly any repeats a payload with other headers.
func (r *Run) contentFinder() func(stream string, x *traffic) content {
	type headerCounts struct {
		total      int // a family's publishes that have headers
		consistent int // those whose payload is new, or had the same headers the last time
	}
	var families orderedMap[string, headerCounts]
	digests := map[content]uint64{} // for each payload, the digest with headers of its latest publish
	for _, x := range r.records(history.AppPublish) {
		if x.Payload == 0 || x.Duplicate || x.Reply && !confirmed(x) {
			continue // no headers, or possibly one of several attempts
		}
		f := families.getOrCreate(x.Family())
		c := content{subject: x.Subject, digest: x.Payload}
		f.total++
		if cmp.Or(digests[c], x.Digest) == x.Digest {
			f.consistent++
		}
		digests[c] = x.Digest
	}
	return func(stream string, x *traffic) content {
		c := content{stream: stream, subject: x.Subject, digest: x.Digest}
		if len(x.Keys) > 0 { // the user's rules identify the message by a field, such as an order number
			c.key = x.Keys[0].Value
			c.digest = 0
		} else if x.Payload != 0 {
			if f := families.byKey[x.Family()]; f != nil && nearlyAll(f.consistent, f.total) {
				c.digest = x.Payload
			}
		}
		return c
	}
}

// A message is all publish attempts with one Nats-Msg-Id, or a single publish without an ID.
type message struct {
	*traffic      // the first attempt
	stream        string
	attempts      []*traffic
	seqs          sequences // where it is known to be stored
	equalMessages *equalMessages
}

// equalMessages holds the messages that have the same content, sorted by time.
type equalMessages struct {
	messages        []*message
	seqs            sequences
	maxConfirmedSeq uint64 // the highest sequence whose ack the application got
	mayBeStored     bool   // some attempt may have been stored
}

// sequences is a sorted set of stream sequences.
type sequences []uint64

func (s *sequences) add(seq uint64) {
	if i, known := slices.BinarySearch(*s, seq); seq > 0 && !known {
		*s = slices.Insert(*s, i, seq)
	}
}

// String formats the first two sequences. The set must not be empty.
func (s sequences) String() string {
	text := fmt.Sprintf("#%d", s[0])
	if len(s) > 1 {
		text += fmt.Sprintf(" and #%d", s[1])
	}
	return text
}

func (m *message) last() *traffic { return m.attempts[len(m.attempts)-1] }

// confirmed reports whether any attempt was confirmed.
func (m *message) confirmed() bool { return slices.ContainsFunc(m.attempts, confirmed) }

// confirmed reports whether a publish succeeded and no fault dropped its ack.
func confirmed(x *traffic) bool { return x.Outcome == history.OK && x.Fault == "" }

// isBucketSubject reports whether x is on a subject of a KV or object store, where a repeated write is
// harmless.
func isBucketSubject(x *traffic) bool {
	return strings.Contains(x.Subject, "$KV.") || strings.Contains(x.Subject, "$O.")
}

// label identifies a message in a report, as in "orders.new (order 17)".
func label(x *traffic) string {
	switch {
	case len(x.Keys) > 0:
		return fmt.Sprintf("%s (%s %s)", x.Subject, x.Keys[0].By, x.Keys[0].Value)
	case len(x.Values) > 0:
		return fmt.Sprintf("%s (value %s)", x.Subject, x.Values[0])
	case x.MsgID != "":
		return fmt.Sprintf("%s (id %s)", x.Subject, x.MsgID)
	}
	return x.Subject
}

// describePublish returns a sentence about a publish attempt and its outcome.
func describePublish(x *traffic) string {
	outcome := "no ack came"
	switch {
	case !x.Reply:
		outcome = "it asked for no ack"
	case x.Outcome == history.Failed:
		outcome = "it failed: " + x.Text
	case x.Outcome == history.OK && x.Fault != "":
		outcome = "the ack was lost"
	case x.Outcome == history.OK:
		outcome = "the ack took " + seconds(x.Done-x.At)
	}
	return fmt.Sprintf("%s published %s at %s, and %s.", x.Instance, label(x), seconds(x.At), outcome)
}

// streamFinder returns a function that gives the stream that a publish is addressed to, or "". For an
// unanswered publish it uses other responses on the subject, and then the streams' subjects.
func (r *Run) streamFinder() func(*traffic) string {
	answered := map[string]string{}
	for _, x := range r.records(history.AppPublish) {
		if x.Stream != "" {
			answered[x.Subject] = x.Stream
		}
	}
	names := slices.Sorted(maps.Keys(r.streams))
	return func(x *traffic) string {
		if known := cmp.Or(x.Stream, answered[x.Subject]); known != "" {
			return known
		}
		for _, name := range names {
			if matchesAny(r.streams[name].Subjects, x.Subject) {
				return name
			}
		}
		return ""
	}
}

// conflicted reports whether a stream has refused a conditional publish, which expects a last sequence. That is a
// normal answer: the application learns that another write came first, and may rightly decide not to publish after all.
func conflicted(x *traffic) bool {
	return x.Conditional && x.Outcome == history.Failed && x.Stream != ""
}

// messages returns the messages published to streams, in order of their first attempts. It leaves out conflicted
// publishes.
func (r *Run) messages() (published []*message) {
	type id struct{ stream, id string }
	var byContent orderedMap[content, equalMessages]
	byID := map[id]*message{}
	streamOf := r.streamFinder()
	contentOf := r.contentFinder()
	for _, x := range r.records(history.AppPublish) {
		stream := streamOf(x)
		if stream == "" || conflicted(x) {
			continue
		}
		m := byID[id{stream, x.MsgID}]
		if m == nil {
			m = &message{traffic: x, stream: stream, equalMessages: byContent.getOrCreate(contentOf(stream, x))}
			published = append(published, m)
			m.equalMessages.messages = append(m.equalMessages.messages, m)
			if x.MsgID != "" {
				byID[id{stream, x.MsgID}] = m
			}
		}
		m.attempts = append(m.attempts, x)
		m.seqs.add(x.Seq)
		m.equalMessages.seqs.add(x.Seq)
		if confirmed(x) {
			m.equalMessages.maxConfirmedSeq = max(m.equalMessages.maxConfirmedSeq, x.Seq)
		}
		m.equalMessages.mayBeStored = m.equalMessages.mayBeStored || x.Outcome != history.Failed
	}
	// Deliveries and the final read of a stream show where messages are stored whose ack never came.
	for _, x := range slices.Concat(r.records(history.AppDeliver), r.records(history.AppStored)) {
		if m := byID[id{x.Stream, x.MsgID}]; m != nil {
			m.seqs.add(x.Seq)
		}
		if equal := byContent.byKey[contentOf(x.Stream, x)]; equal != nil {
			equal.seqs.add(x.Seq)
		}
	}
	return published
}
