package firewall

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// Rules are what a client may do, beyond the permissions that nats-server checks itself. The zero
// value allows nothing.
type Rules struct {
	// Everything is for administrators: all that nats-server allows.
	Everything bool
	// Inboxes are the beginnings of the subjects that the client alone receives answers on.
	Inboxes []string
	// PlainInbox is what "_INBOX." stands for when the client says it. It begins like one of Inboxes.
	// "" is for a client that shares "_INBOX." with others.
	PlainInbox string
	// MayPublish and MaySubscribe report the client's permissions; nil allows nothing.
	MayPublish, MaySubscribe func(subject string) bool
	// Denied are subjects that the client must not read, from streams neither. Catalog is needed if
	// there are any.
	Denied  []string
	Catalog Catalog
	// Streams is needed for an expected message id, and for a push consumer that delivers outside of
	// Inboxes; nil refuses both.
	Streams Streams
	// Router is needed to keep the client's asynchronous publishes in order; nil leaves them to nats-server.
	Router Router
	// Owner is the user whom such a consumer names under OwnerKey, and a schedule under ScheduleOwnerHeader; "" for
	// rights that never shrink.
	Owner string
	// Wait delays what follows the login; nil does not.
	Wait func()
	// Withheld is called before each write to the client. Unless it returns nil, the client gets no deliveries from the
	// consumers of a stream for which the result is true. Withheld may be nil.
	Withheld func() func(stream string) bool
	// List answers requests for lists of streams, and for their names, in the place of nats-server; nil
	// does not. reply is in one of Inboxes.
	List func(subject, reply string, request []byte)
	// ListsOnlyNames limits List to the requests for names.
	ListsOnlyNames bool
}

// Why a message is refused. The subject in question follows each.
const (
	tooLarge       = "too-large-to-check"
	badReply       = "reply."
	badHeader      = "header."
	badDelivery    = "deliver_subject."
	badConsumer    = "consumer."
	badStream      = "stream-subject."
	badRead        = "denied."
	unavailable    = "unavailable." // try again: JetStream does not say what the stream holds
	badRestore     = "only-administrators-restore"
	badPurge       = "purge-needs-one-literal-subject"
	badSubjectList = "subjects_filter-needs-access-to-messages"
	malformedQuery = "malformed-request"
	malformedBlock = "malformed-headers"
	badSubject     = "not-literal."
)

// refusal says why nats-server must not get the message, and "" if it may.
func (r *Rules) refusal(m message) string {
	if !literal(m.subject) && !bytes.HasPrefix(m.subject, jetStream) { // its requests may end with a filter
		return badSubject + string(m.subject)
	}
	if !literal(m.reply) {
		return badSubject + string(m.reply)
	}
	if why := r.refusedHeaders(m); why != "" {
		return why
	}
	if why := r.refusedRequest(m); why != "" {
		return why
	}
	if len(m.reply) > 0 && !r.mayReply(m) {
		return badReply + string(m.reply)
	}
	return r.deniedRead(m)
}

// mayReply reports whether the client may ask for an answer on m.reply. The responder publishes
// there in the client's place. So it must be the client's inbox, or a subject that the client may
// publish to. The second does not hold for requests to the server: its answers may carry headers
// and payloads that other users have stored.
func (r *Rules) mayReply(m message) bool {
	return r.Everything || r.owns(m.reply) || !reserved(m.subject) && !reserved(m.reply) && r.mayPublish(string(m.reply))
}

// owns reports whether the subject is in the client's inbox.
func (r *Rules) owns(subject []byte) bool {
	for _, p := range r.Inboxes {
		if len(subject) > len(p) && string(subject[:len(p)]) == p {
			return true
		}
	}
	return false
}

func (r *Rules) mayPublish(subject string) bool {
	return r.Everything || r.MayPublish != nil && r.MayPublish(subject)
}

func (r *Rules) maySubscribe(subject string) bool {
	return r.Everything || r.MaySubscribe != nil && r.MaySubscribe(subject)
}

// reserved reports whether a subject means something to the servers, and is no user's to give away.
func reserved(subject []byte) bool {
	return subject[0] == '$' || subject[0] == '_' || bytes.HasPrefix(subject, controlAPI)
}

// isAnswer reports whether a message goes to an inbox. Hardly any stream holds it.
func isAnswer(subject []byte) bool { return subject[0] == '_' }

// Headers that nats-server or client libraries act on.
const (
	expectedLastIDHeader = "Nats-Expected-Last-Msg-Id"
	rollup               = "Nats-Rollup"
	scheduler            = "Nats-Scheduler"
	scheduleInto         = "Nats-Schedule-Target"
	scheduleFrom         = "Nats-Schedule-Source"
	traceInto            = "Nats-Trace-Dest"
	countedFrom          = "Nats-Counter-Sources"
	storedAs             = "Nats-Subject" // a direct get shows it instead of the subject of the stored message
	status               = "Status"       // libraries see it, too, if it follows the version in the first line

	purgeStreams = "$JS.API.STREAM.PURGE.*"
)

var (
	version       = []byte("NATS/1.0")
	lineEnd       = []byte("\r\n")
	colon         = []byte(":")
	rollupAll     = []byte("all")
	controlStatus = []byte("100")
)

// refusedHeaders refuses headers that ask for more than the client may do, and those that nats-server
// and client libraries read differently. Libraries stop at the first empty line. That would hide
// what nats-server adds at the end: the caller of the control API.
func (r *Rules) refusedHeaders(m message) string {
	if len(m.headers) == 0 {
		return ""
	}
	line, rest, ok := bytes.Cut(m.headers, lineEnd)
	name := []byte(status)
	value, found := bytes.CutPrefix(line, version)
	for ok && found && !bytes.ContainsAny(line, "\r\n") {
		if value = bytes.Trim(value, " \t"); len(value) > 0 && !r.mayAsk(m, name, value) {
			return badHeader + string(name)
		}
		if line, rest, ok = bytes.Cut(rest, lineEnd); len(line) == 0 {
			break
		}
		name, value, found = bytes.Cut(line, colon)
	}
	if !ok || !found || len(line)+len(rest) > 0 {
		return malformedBlock
	}
	return ""
}

func (r *Rules) mayAsk(m message, name, value []byte) bool {
	switch string(name) {
	case expectedLastIDHeader:
		// One that does not match makes every replica give the stream up: see expectSequence.
		return m.serverChecksID
	case rollup:
		// "all" deletes every other message of the stream. Client libraries send only "sub", also for buckets.
		return literal(m.subject) && (!bytes.EqualFold(value, rollupAll) || r.mayPublish(purgeStreams))
	case scheduleInto, scheduler:
		return r.mayPublish(string(value))
	case storedAs:
		return isAnswer(m.subject) || r.mayPublish(string(value))
	case status:
		// Libraries take a message with a status and no payload for one of the server's. If a stream holds
		// it, nats.go 1.55.0 stops to consume the stream. For 100 it even publishes, to the subject in
		// "Nats-Consumer-Stalled". Consumers of headers deliver every message without its payload.
		return r.Everything || !bytes.HasPrefix(value, controlStatus) && (!m.empty || isAnswer(m.subject))
	case traceInto:
		// A trace tells who gets the message. nats-server checks where it goes, but not if a status precedes
		// the header. Once JetStream has stored the message without the status, other nodes trace it.
		return r.Everything
	case countedFrom:
		// JetStream writes it. One that it cannot read breaks the counter for everybody.
		return r.Everything
	case scheduleFrom:
		return r.maySubscribe(string(value))
	}
	return true
}

// Requests whose payload names subjects that the server publishes to or stores.
var (
	jetStream       = []byte("$JS.API.")
	consumerCreates = [][]byte{[]byte("CONSUMER.CREATE."), []byte("CONSUMER.DURABLE.CREATE.")}
	streamCreates   = [][]byte{[]byte("STREAM.CREATE."), []byte("STREAM.UPDATE."), []byte("STREAM.RESTORE.")}
	restoreStream   = []byte("$JS.API.STREAM.RESTORE.")
)

func namesSubjects(subject []byte) bool { return createsConsumer(subject) || createsStream(subject) }

func createsConsumer(subject []byte) bool { return isRequest(subject, consumerCreates) }

func createsStream(subject []byte) bool { return isRequest(subject, streamCreates) }

func isRequest(subject []byte, requests [][]byte) bool {
	request, ok := bytes.CutPrefix(subject, jetStream)
	return ok && slices.ContainsFunc(requests, func(r []byte) bool { return bytes.HasPrefix(request, r) })
}

// refusedRequest looks into requests whose payload may ask for more than their subject allows.
func (r *Rules) refusedRequest(m message) string {
	switch {
	case bytes.HasPrefix(m.subject, restoreStream) && !r.Everything:
		return badRestore // a snapshot may hold consumers and headers that the firewall would refuse
	case createsConsumer(m.subject):
		return r.refusedConsumer(m.payload)
	case createsStream(m.subject):
		return refusedStream(m.payload)
	case r.purgesObjects(m.subject) && !literal([]byte(named(purgeMessages, "", m.payload)[0])):
		return badPurge
	case r.inspectsUnreadable(m.subject) && len(named(readSubjects, "", m.payload)) > 0:
		return badSubjectList
	}
	return ""
}

// purgesObjects reports whether a request purges an object store of which the client may only write objects. Libraries
// purge one literal subject to replace, rename or delete an object. Any wider purge needs the permission to remove
// arbitrary messages, which comes with the access level "manage".
func (r *Rules) purgesObjects(subject []byte) bool {
	store, ok := bytes.CutPrefix(subject, []byte(purgeMessages+objectStream))
	return ok && r.mayPublish(string(subject)) && !r.mayPublish(deleteMessage+objectStream+string(store))
}

// objectStream is the prefix of the name of an object store's stream.
const objectStream = "OBJ_"

// refusedConsumer allows only consumers of which it can be told later whose they are.
func (r *Rules) refusedConsumer(payload []byte) string {
	if r.Everything {
		return ""
	}
	var req server.CreateConsumerRequest
	if decode(payload, &req) != nil {
		return malformedQuery
	}
	if req.Config.Direct || req.Config.Sourcing { // consumers between servers, which no list shows
		return badConsumer + "direct"
	}
	return r.deliveryRefusal(req.Config)
}

// controlAPI begins the subjects on which the daemon answers. A stream there would answer in its
// place.
var controlAPI = []byte("unibus.")

// refusedStream holds for administrators, too.
func refusedStream(payload []byte) string {
	var req struct {
		server.StreamConfigRequest
		Config server.StreamConfig `json:"config"` // of a restore
		State  json.RawMessage     `json:"state"`
	}
	if decode(payload, &req) != nil {
		return malformedQuery
	}
	for _, c := range []server.StreamConfig{req.StreamConfig, req.Config} {
		for _, s := range c.Subjects {
			if !c.NoAck && server.SubjectsCollide(s, string(controlAPI)+">") {
				return badStream + s
			}
		}
	}
	return ""
}

// decode reads JSON as nats-server does, which takes several values one after the other.
func decode(payload []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(payload))
	for {
		if err := d.Decode(into); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
