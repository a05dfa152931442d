package backup

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// A restored stream knows how far it has copied each origin only by the headers of its messages:
//
//	Nats-Stream-Source: ORIGIN SEQUENCE FILTER DESTINATION SUBJECT IDENTITY
//
// Earlier releases wrote fewer fields. ORIGIN may end with a colon and hashes.
var sourceHeader = regexp.MustCompile(`\r\n` + server.JSStreamSource + `: ([^\r]+)`)

const fieldsOfV29, fieldsWithoutIdentity = 2, 5

// resumable returns a message with a header by which the target goes on behind it, and the name of its
// origin. Otherwise the target would copy the origin again: it ignores the form of 2.9, and the
// identity is a hash of the time of creation, which no restore keeps.
func (e entry) resumable(sources []origin) (_ entry, from string) {
	m := sourceHeader.FindSubmatchIndex(e.content[:e.HeaderSize])
	if m == nil {
		return e, ""
	}
	old := string(e.content[m[2]:m[3]])
	parts := strings.Split(old, " ")
	i := slices.IndexFunc(sources, func(o origin) bool { return o.isNamedBy(parts[0]) })
	if i >= 0 {
		if from = sources[i].Name; len(parts) == fieldsOfV29 {
			parts = append(parts, cmp.Or(sources[i].Filter, ">"), ">")
		}
	}
	if now := strings.Join(parts[:min(len(parts), fieldsWithoutIdentity)], " "); now != old {
		e.content = slices.Concat(e.content[:m[2]], []byte(now), e.content[m[3]:])
		e.HeaderSize += int64(len(now) - len(old))
	}
	return e, from
}

func (o origin) isNamedBy(field string) bool {
	return field == o.Name || strings.HasPrefix(field, o.Name+":")
}

// noteForgottenOrigins names the origins whose messages may all have been removed from the stream.
func (t *transfer) noteForgottenOrigins() {
	if held := t.copy.state; held.Messages == held.Last {
		return
	}
	for _, o := range t.source.config.Sources {
		if !t.copy.origins[o.Name] {
			t.notes = append(t.notes, fmt.Sprintf("stream %s: copies %s from its beginning, also what it had removed: "+
				"it has no message that says how far it was", t.name(), o.Name))
		}
	}
}
