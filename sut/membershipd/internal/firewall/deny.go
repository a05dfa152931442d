package firewall

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// A role's deny holds for what streams have stored, too. nats-server does not know that: a user who
// may read a stream reads all of it. So a client with denied subjects must say which subjects it
// wants from a stream that may hold one of them.

// Catalog tells what streams and consumers deliver. It fails while JetStream does not answer.
type Catalog interface {
	// Holds returns the subjects that a stream may hold, and none if there is no such stream.
	Holds(stream string) ([]string, error)
	// Delivers returns the subjects that a consumer delivers, and none if there is no such consumer.
	Delivers(stream, consumer string) ([]string, error)
}

// everything is what a request selects that names no subject.
var everything = []string{">"}

// Requests that read or remove stored messages. Next come the names of the stream and of the consumer.
const (
	readNext      = "$JS.API.CONSUMER.MSG.NEXT."
	readAck       = "$JS.ACK." // with a reply, it may ask for the next message
	readConsumer  = "$JS.API.CONSUMER.CREATE."
	readDurable   = "$JS.API.CONSUMER.DURABLE.CREATE."
	readMessage   = "$JS.API.STREAM.MSG.GET."
	readDirect    = "$JS.API.DIRECT.GET."
	readSubjects  = "$JS.API.STREAM.INFO." // may list the subjects of the messages
	purgeMessages = "$JS.API.STREAM.PURGE."
	deleteMessage = "$JS.API.STREAM.MSG.DELETE."
	requestsStart = "$JS."
)

// readsBySubject reports whether the payload says which messages are asked for.
func (r *Rules) readsBySubject(subject string) bool {
	if len(r.Denied) == 0 {
		return false
	}
	stream, direct := strings.CutPrefix(subject, readDirect)
	return direct && !strings.Contains(stream, ".") || strings.HasPrefix(subject, readMessage) ||
		strings.HasPrefix(subject, readSubjects) || strings.HasPrefix(subject, purgeMessages)
}

// deniedRead says why a request is refused by which the client might get or remove a denied subject, or "".
func (r *Rules) deniedRead(m message) string {
	if len(r.Denied) == 0 {
		return ""
	}
	subject := string(m.subject)
	if !strings.HasPrefix(subject, requestsStart) || !r.mayPublish(subject) {
		return "" // nats-server refuses what the client may not ask for
	}
	for _, prefix := range []string{readNext, readAck, readConsumer, readDurable, readMessage, readDirect, readSubjects,
		purgeMessages, deleteMessage} {
		rest, ok := strings.CutPrefix(subject, prefix)
		if !ok {
			continue
		}
		stream, rest, _ := strings.Cut(rest, ".")
		if prefix == readAck && len(m.reply) == 0 {
			return ""
		}
		holds, err := r.Catalog.Holds(stream)
		if err != nil {
			return unavailable + stream
		}
		held := collisions(r.Denied, holds)
		if len(held) == 0 {
			return ""
		}
		selected, err := r.selected(prefix, stream, rest, m.payload)
		if err != nil {
			return unavailable + stream
		}
		if denied := Denied(held, held, selected); denied != "" {
			return badRead + denied
		}
		return ""
	}
	return ""
}

// selected returns the subjects of the messages that a request may deliver.
func (r *Rules) selected(prefix, stream, rest string, payload []byte) ([]string, error) {
	if prefix == readNext || prefix == readAck {
		consumer, _, _ := strings.Cut(rest, ".")
		return r.Catalog.Delivers(stream, consumer)
	}
	return named(prefix, rest, payload), nil
}

// named returns the subjects that a request itself selects.
func named(prefix, rest string, payload []byte) []string {
	var subjects []string
	switch prefix {
	case readConsumer, readDurable:
		var req server.CreateConsumerRequest
		if decode(payload, &req) == nil {
			subjects = append(req.Config.FilterSubjects, req.Config.FilterSubject)
		}
	case deleteMessage: // by its sequence
	case purgeMessages:
		var req server.JSApiStreamPurgeRequest
		if json.Unmarshal(payload, &req) == nil { // not decode: nats-server purges all unless an object comes first
			subjects = []string{req.Subject}
		}
	case readSubjects:
		var req server.JSApiStreamInfoRequest
		if decode(payload, &req) == nil && req.SubjectsFilter == "" {
			return nil
		}
		subjects = []string{req.SubjectsFilter}
	default:
		var req server.JSApiMsgGetRequest
		if decode(payload, &req) != nil || req.NextFor == "" && (req.Seq > 0 || req.StartTime != nil) {
			return everything
		}
		subjects = append(req.MultiLastFor, req.LastFor, req.NextFor, rest)
	}
	subjects = slices.DeleteFunc(subjects, func(s string) bool { return s == "" })
	if len(subjects) == 0 {
		return everything
	}
	return subjects
}

// Denied returns one of the denied subjects that a stream may hold and that is among those
// selected, or "" if there is none.
func Denied(denied, holds, selected []string) string {
	if hit := collisions(collisions(denied, holds), selected); len(hit) > 0 {
		return hit[0]
	}
	return ""
}

// collisions returns those of the denied subjects of which some message is in others.
func collisions(denied, others []string) (hit []string) {
	for _, d := range denied {
		if slices.ContainsFunc(others, func(s string) bool { return server.SubjectsCollide(d, s) }) {
			hit = append(hit, d)
		}
	}
	return hit
}

// deliversDenied reports whether a MSG or HMSG line that nats-server sends to the client has a denied subject.
//
// A consumer, or a request for its next messages, is checked only when the client creates it. The stream may get a
// denied subject afterwards, or the consumer another filter. nats-server checks only the inbox that such a message goes
// to, but the line has the subject under which the message is stored.
func deliversDenied(denied []string, line []byte) bool {
	if len(denied) == 0 {
		return false
	}
	_, args, _ := bytes.Cut(line, []byte(" "))
	subject, _, _ := bytes.Cut(args, []byte(" "))
	return slices.ContainsFunc(denied, func(d string) bool {
		// The first token of a denied subject is literal, so most messages need no further look.
		token, _, _ := strings.Cut(d, ".")
		return len(subject) >= len(token) && string(subject[:len(token)]) == token &&
			server.SubjectMatchesFilter(string(subject), d)
	})
}
