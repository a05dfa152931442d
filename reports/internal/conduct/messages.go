package conduct

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// slowAck is a time after which a client may have stopped waiting for an ack.
const slowAck = second / 4

// content is what makes two publishes look like one message: the subject, and the key of a rule or
// else the payload.
type content struct {
	stream, subject, key string
	digest               uint64
}

func payloadOf(x *traffic) uint64 { return cmp.Or(x.Payload, x.Digest) }

// contentFinder returns a function that tells the content of a message. Headers count only on subjects
// where they tell equal payloads apart. Elsewhere they may differ between attempts, as a trace id does.
func (r *Run) contentFinder() func(stream string, x *traffic) content {
	var families groups[string, struct{ plain, all int }]
	digests := map[content]uint64{}
	for _, x := range r.of(history.AppPublish) {
		if x.Payload == 0 || x.Duplicate || x.Reply && !confirmed(x) {
			continue
		}
		f, c := families.at(x.Family()), content{subject: x.Subject, digest: x.Payload}
		f.all++
		if cmp.Or(digests[c], x.Digest) == x.Digest {
			f.plain++
		}
		digests[c] = x.Digest
	}
	return func(stream string, x *traffic) content {
		c := content{stream: stream, subject: x.Subject, digest: x.Digest}
		if len(x.Keys) > 0 {
			c.key, c.digest = x.Keys[0].Value, 0
		} else if x.Payload != 0 {
			if f := families.by[x.Family()]; f != nil && nearlyAll(f.plain, f.all) {
				c.digest = x.Payload
			}
		}
		return c
	}
}

// message is all attempts with one Nats-Msg-Id, or a single publish without one.
type message struct {
	*traffic // the first attempt
	stream   string
	attempts []*traffic
	seqs     sequences // of its id
	twins    *twins
}

// twins are the messages with one content, in the order of time.
type twins struct {
	messages  []*message
	seqs      sequences
	confirmed uint64 // the highest sequence whose ack the application got
	unrefused bool   // some attempt may have been stored
}

// sequences are those at which something is known to be stored.
type sequences []uint64

func (s *sequences) add(seq uint64) {
	if i, known := slices.BinarySearch(*s, seq); seq > 0 && !known {
		*s = slices.Insert(*s, i, seq)
	}
}

// String names the first two.
func (s sequences) String() string {
	text := fmt.Sprintf("#%d", s[0])
	if len(s) > 1 {
		text += fmt.Sprintf(" and #%d", s[1])
	}
	return text
}

func (m *message) last() *traffic { return m.attempts[len(m.attempts)-1] }

// confirmed reports whether an ack was passed on to the application.
func (m *message) confirmed() bool { return slices.ContainsFunc(m.attempts, confirmed) }

func confirmed(x *traffic) bool { return x.Outcome == history.OK && x.Fault == "" }

// inBucket reports whether a publish sets a value. Doing that twice is doing it once.
func inBucket(x *traffic) bool {
	return strings.Contains(x.Subject, "$KV.") || strings.Contains(x.Subject, "$O.")
}

// named is such as "orders.new (order 17)".
func named(x *traffic) string {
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

// published tells of an attempt, and what the application saw of it.
func published(x *traffic) string {
	fate := "no ack came"
	switch {
	case !x.Reply:
		fate = "it asked for no ack"
	case x.Outcome == history.Failed:
		fate = "it failed: " + x.Text
	case x.Outcome == history.OK && x.Fault != "":
		fate = "the ack was lost"
	case x.Outcome == history.OK:
		fate = "the ack took " + seconds(x.Done-x.At)
	}
	return fmt.Sprintf("%s published %s at %s, and %s.", x.Instance, named(x), seconds(x.At), fate)
}

// streamFinder returns a function that names the stream which a publish is for, or "".
func (r *Run) streamFinder() func(*traffic) string {
	answered := map[string]string{}
	for _, x := range r.of(history.AppPublish) {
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

// messages lists what was published to streams. A conditional publish is left out: its condition
// decides whether it is stored, and a refusal is an answer.
func (r *Run) messages() (all []*message) {
	type id struct{ stream, id string }
	var byContent groups[content, twins]
	byID, streamOf, contentOf := map[id]*message{}, r.streamFinder(), r.contentFinder()
	for _, x := range r.of(history.AppPublish) {
		stream := streamOf(x)
		if stream == "" || x.Conditional {
			continue
		}
		m := byID[id{stream, x.MsgID}]
		if m == nil {
			m = &message{traffic: x, stream: stream, twins: byContent.at(contentOf(stream, x))}
			if all, m.twins.messages = append(all, m), append(m.twins.messages, m); x.MsgID != "" {
				byID[id{stream, x.MsgID}] = m
			}
		}
		m.attempts = append(m.attempts, x)
		m.seqs.add(x.Seq)
		if m.twins.seqs.add(x.Seq); confirmed(x) {
			m.twins.confirmed = max(m.twins.confirmed, x.Seq)
		}
		m.twins.unrefused = m.twins.unrefused || x.Outcome != history.Failed
	}
	for _, x := range slices.Concat(r.of(history.AppDeliver), r.of(history.AppStored)) {
		if m := byID[id{x.Stream, x.MsgID}]; m != nil {
			m.seqs.add(x.Seq)
		}
		if t := byContent.by[contentOf(x.Stream, x)]; t != nil {
			t.seqs.add(x.Seq)
		}
	}
	return all
}
