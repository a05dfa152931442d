package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file reads and rewrites the header that nats-server adds to each message that a stream
// copies from one of its sources:
//
//	Nats-Stream-Source: ORIGIN SEQUENCE FILTER DESTINATION SUBJECT IDENTITY
//
// ORIGIN is the name of the copied stream, and may end with a colon and hashes. SEQUENCE is the
// message's sequence in the origin. IDENTITY is a hash of the origin's creation time. Earlier
// releases wrote fewer fields.
//
// An uploaded stream knows only from these headers how far it has copied each origin. If it cannot
// use them, it copies the origin again from the start. source_positions.go decides what they must
// say.
//
// The target is the cluster that receives the upload. The server writes the header in genSourceHeader, and parses it in
// streamAndSeq.

var sourceHeader = regexp.MustCompile(`\r\n` + server.JSStreamSource + `: ([^\r]+)`)

// Indexes of header fields.
const (
	originField   = 0
	sequenceField = 1
)

// Numbers of leading header fields.
const (
	fieldsInV29           = 2 // all that nats-server 2.9 wrote
	fieldsWithSelection   = 4 // up to DESTINATION
	fieldsWithoutIdentity = 5 // up to SUBJECT
)

// sourceFields returns the fields of the message's source header, or nil if it has none. e is a message of a snapshot,
// and its content is HeaderSize bytes of headers followed by the payload.
func (e entry) sourceFields() []string {
	if m := sourceHeader.FindSubmatch(e.content[:e.HeaderSize]); m != nil {
		return strings.Split(string(m[1]), " ")
	}
	return nil
}

// withSourceFields returns a copy of e with new fields in its source header, which must exist.
func (e entry) withSourceFields(parts []string) entry {
	m := sourceHeader.FindSubmatchIndex(e.content[:e.HeaderSize])
	value := strings.Join(parts, " ")
	start, end := m[2], m[3] // of the header's value
	e.content = slices.Concat(e.content[:start], []byte(value), e.content[end:])
	e.HeaderSize += int64(len(value) - (end - start))
	return e
}

// withResumableHeader returns e with a source header that the target accepts for a recreated
// origin, and the name of that origin. If e is from none of the sources, it returns e unchanged and
// "".
//
// It removes IDENTITY, because no upload preserves the origin's creation time, and extends a header
// of nats-server 2.9, which the target would ignore.
func (e entry) withResumableHeader(sources []origin) (_ entry, from string) {
	parts := e.sourceFields()
	i := slices.IndexFunc(sources, func(o origin) bool { return parts != nil && o.isNamedBy(parts[originField]) })
	if i < 0 {
		return e, ""
	}
	if len(parts) == fieldsInV29 {
		parts = append(parts, cmp.Or(sources[i].Filter, ">"), ">")
	}
	return e.withSourceFields(parts[:min(len(parts), fieldsWithoutIdentity)]), sources[i].Name
}

// isNamedBy reports whether the ORIGIN field of a source header refers to o.
func (o origin) isNamedBy(field string) bool {
	return field == o.Name || strings.HasPrefix(field, o.Name+":")
}

// transforms returns the source's subject transforms, treating a plain filter as a single
// transform.
func (o origin) transforms() []server.SubjectTransformConfig {
	if len(o.Transforms) > 0 {
		return o.Transforms
	}
	return []server.SubjectTransformConfig{{Source: o.Filter}}
}

// selectionFields returns the FILTER and DESTINATION fields that nats-server writes for this
// source. Like the server, it separates several transforms with form feeds.
func (o origin) selectionFields() []string {
	var from, to []string
	for _, t := range o.transforms() {
		from = append(from, cmp.Or(t.Source, ">"))
		to = append(to, cmp.Or(t.Destination, ">"))
	}
	return []string{strings.Join(from, "\f"), strings.Join(to, "\f")}
}

// key returns a string that distinguishes the sources of one stream. Backups store these keys.
func (o origin) key() string {
	key := o.Name + " " + strings.Join(o.selectionFields(), " ")
	if o.External != nil {
		key += " " + o.External.ApiPrefix
	}
	return key
}

// sourceState says how far a stream has copied one origin, and what the target needs to resume
// there.
type sourceState struct {
	origin
	last, lastUnexpired sourcedMsg // the stream's last message from this origin, and the last unexpired one
	removedAfterLast    bool       // the stream has removed some message after last
	position            uint64     // the origin sequence after which the target must resume
	overridePosition    bool       // the headers as they are would not yield position
	originRecreated     bool       // the origin has another identity at the target
}

// A sourcedMsg identifies a message by its sequences in the stream and in the origin. It is zero if
// there is no such message.
type sourcedMsg struct {
	seq, originSeq uint64
	payloadSum     [sha256.Size]byte
}

// sourceOf returns the source that copied e, and the sequence of e in the origin. It returns nil if
// e is from none of c.sources.
func (c *streamContents) sourceOf(e entry) (*sourceState, uint64) {
	if len(c.sources) == 0 {
		return nil, 0
	}
	parts := e.sourceFields()
	for i, s := range c.sources {
		// One origin can be sourced several times with different filters. A header of nats-server 2.9 has
		// no filter, and fits any of them.
		selectionFits := len(parts) == fieldsInV29 ||
			len(parts) >= fieldsWithSelection && slices.Equal(parts[fieldsInV29:fieldsWithSelection], s.selectionFields())
		if !selectionFits || !s.isNamedBy(parts[originField]) {
			continue
		}
		// ORIGIN has a suffix exactly if the source is in another account or domain, or names a durable
		// consumer.
		hasSuffix := parts[originField] != s.Name
		needsSuffix := s.External != nil || s.Consumer != nil
		if hasSuffix == needsSuffix {
			position, _ := strconv.ParseUint(parts[sequenceField], 10, 64) // 0 if invalid: clients can set the header
			return &c.sources[i], position
		}
	}
	return nil, 0
}

// scanSourceHeaders fills c.sources with what the stored messages show about each source.
func (c *streamContents) scanSourceHeaders(ctx context.Context) error {
	if len(c.config.Sources) == 0 {
		return nil
	}
	for _, o := range c.config.Sources {
		c.sources = append(c.sources, sourceState{origin: o})
	}
	var previous, lastRemoved uint64
	now := time.Now().Add(clockSlack) // the target's clock may be ahead, and expire messages earlier
	err := c.forEachStored(ctx, func(e entry) error {
		if e.Sequence > previous+1 {
			lastRemoved = e.Sequence - 1
		}
		previous = e.Sequence
		if s, position := c.sourceOf(e); s != nil {
			s.last = sourcedMsg{seq: e.Sequence, originSeq: position, payloadSum: sha256.Sum256(e.content[e.HeaderSize:])}
			if !e.expired(now, c.config) {
				s.lastUnexpired = s.last
			}
		}
		return nil
	})
	for i, s := range c.sources {
		// There is a gap after the source's last message, or the stream's newest messages are gone.
		c.sources[i].removedAfterLast = lastRemoved > s.last.seq || previous < c.state.Last
	}
	return err
}

// rewriteHeader returns e, which must be from this source, with the source header that the target
// needs.
func (s *sourceState) rewriteHeader(e entry) entry {
	if s.originRecreated {
		e, _ = e.withResumableHeader([]origin{s.origin})
	}
	// Later messages from this origin have expired, but the target may still see them, so they get the
	// position too.
	if s.overridePosition && e.Sequence >= s.lastUnexpired.seq {
		parts := e.sourceFields()
		parts[sequenceField] = strconv.FormatUint(s.position, 10)
		return e.withSourceFields(parts)
	}
	return e
}

// maxHeaderGrowth returns an upper limit on the number of bytes that rewriteHeaders adds to a
// message.
func (c *streamContents) maxHeaderGrowth() (bytes int64) {
	for _, s := range c.sources {
		// At most, a header gains a new SEQUENCE, a FILTER and a DESTINATION. Sprint's brackets and spaces cover the
		// separators.
		bytes = max(bytes, int64(len(fmt.Sprint(s.position, s.selectionFields()))))
	}
	return bytes
}
