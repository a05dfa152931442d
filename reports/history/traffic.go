package history

import (
	"fmt"
	"regexp"
	"strings"
)

// TrafficKind tells what a [Traffic] is about.
type TrafficKind string

// Kinds of traffic. The comments name the fields that each has, besides At and Instance.
const (
	// The life of an instance.

	AppStart TrafficKind = "start"
	AppExit  TrafficKind = "exit" // Text; By is the application or the harness; Outcome is Failed if that counts
	AppLog   TrafficKind = "log"  // Text is a line of its output

	// Its connections. All have Conn and Node.

	AppDial       TrafficKind = "dial"       // an attempt that ended before the login did; Text says why
	AppConnect    TrafficKind = "connect"    // Text is the client's name and language
	AppDisconnect TrafficKind = "disconnect" // By
	AppError      TrafficKind = "error"      // Text is an -ERR, or why the server dropped the connection

	// What passes through a connection.

	AppSubscribe TrafficKind = "subscribe" // Subject, Queue
	// AppUnsubscribe has Subject and Queue; or Stream and Consumer, which would deliver more. Its Outcome is Failed
	// if that consumer had just reported an error.
	AppUnsubscribe TrafficKind = "unsubscribe"
	// AppPublish has Subject, MsgID, Digest and Keys. With Reply it also has an Outcome: OK with Done,
	// and with Stream and Seq if a stream answered, or Failed with Done and Text. The outcome is the
	// servers'. If Fault is set, the application has not seen it.
	AppPublish TrafficKind = "publish"
	AppRespond TrafficKind = "respond" // the answer to a request on Subject, which had arrived at Since
	AppRequest TrafficKind = "request" // to the JetStream API: Subject; Stream and Consumer for a pull; TTL for a pause
	// AppDeliver has Subject, MsgID, Digest, Keys and Filter. From a consumer it also has Stream, Consumer,
	// Seq and Count.
	AppDeliver TrafficKind = "deliver"
	AppAck     TrafficKind = "ack" // Stream, Consumer, Seq, Count; Text is one of the Said constants

	// What the servers have.

	AppConsumer TrafficKind = "consumer" // Stream, Consumer, State; Instance is "" if the harness asked
	AppStream   TrafficKind = "stream"   // Stream, State; it follows the stream's AppStored
	AppChange   TrafficKind = "change"   // Stream, Change: what the application did to a stream or a consumer
	// AppStored is a message of the read-back whose publish got no answer, or a rule's cause that no other record
	// shows. It has Stream, Seq, Subject, MsgID, Digest and Keys.
	AppStored TrafficKind = "stored"

	// What a user's command has found outside of NATS. Subject names the command.

	AppEffect   TrafficKind = "effect"   // it printed the one of Values, Count times
	AppVerified TrafficKind = "verified" // it has ended: Outcome, and Text unless that is OK

	AppDriven TrafficKind = "driven" // as AppPublish, but of a driver; none has failed
	// AppCalled says that the instance published nothing to the [Traffic.Family] in Subject while its callers were
	// frozen, but before and after. Text names them.
	AppCalled TrafficKind = "called"

	AppEnd  TrafficKind = "end"  // the run is over; the application may still finish its work
	AppFull TrafficKind = "full" // the record has reached [MaxTraffic], and has no later messages
)

// Targets of operations of the kind [Call]. The Value of one is its unique value, if it has one.
const (
	TargetReported = "application" // a program printed the outcome when it knew it
	TargetDriven   = "drive"       // the harness gave work to the application
)

// MaxTraffic bounds the records of messages in one run.
const MaxTraffic = 1_000_000

// Who has ended a connection or an instance.
const (
	ByApplication = "application"
	ByServer      = "server"
	ByHarness     = "harness"
)

// What an application says about a delivery.
const (
	SaidAck      = "ack"
	SaidNak      = "nak"
	SaidTerm     = "term"
	SaidProgress = "in-progress"
)

// Said returns what nats-server takes an answer to a delivery for; "" for one that it ignores.
func Said(payload string) string {
	switch {
	case payload == "", payload == "+ACK", payload == "+OK", strings.HasPrefix(payload, "+NXT"):
		return SaidAck
	case strings.HasPrefix(payload, "-NAK"):
		return SaidNak
	case payload == "+WPI":
		return SaidProgress
	case strings.HasPrefix(payload, "+TERM"):
		return SaidTerm
	}
	return ""
}

// Traffic is one thing that a user's application did or received. It has no payload and no
// credentials. A publish is recorded when its answer arrives, so At is not in order.
type Traffic struct {
	At       int64       `json:"at"`
	Kind     TrafficKind `json:"kind"`
	Instance string      `json:"app,omitempty"`  // "shop", or "shop-2" where there are several
	Conn     int         `json:"conn,omitempty"` // counts the connections of the instance, from 1
	Node     string      `json:"node,omitempty"`

	Subject string `json:"subject,omitempty"`
	Filter  string `json:"filter,omitempty"` // the subject of the subscription, without a consumer
	Queue   string `json:"queue,omitempty"`
	MsgID   string `json:"id,omitempty"`     // Nats-Msg-Id
	Digest  uint64 `json:"digest,omitempty"` // of the payload, and of the application's own headers
	Keys    []Key  `json:"keys,omitempty"`

	Payload uint64   `json:"payload,omitempty"` // the digest of the payload alone, if that differs
	Values  []string `json:"values,omitempty"`  // the unique values of requests that it carries

	// Of a publish, as in [Op]. Bytes is 0 for a message that only ends a batch.
	Bytes  int    `json:"bytes,omitempty"`
	TTL    int64  `json:"ttl,omitempty"`
	Rollup string `json:"rollup,omitempty"`

	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`   // in the stream
	Count    uint64 `json:"count,omitempty"` // of deliveries; 1 is the first

	Since       int64   `json:"since,omitempty"`
	Done        int64   `json:"done,omitempty"`
	Outcome     Outcome `json:"outcome,omitempty"`
	Reply       bool    `json:"reply,omitempty"`       // the message asks for an answer
	Duplicate   bool    `json:"duplicate,omitempty"`   // the stream had it already
	Conditional bool    `json:"conditional,omitempty"` // it expects a last sequence, or is part of a batch

	By    string `json:"by,omitempty"`
	Fault string `json:"fault,omitempty"` // the fault that kept it, or its answer, from arriving
	Text  string `json:"text,omitempty"`
	State *State `json:"state,omitempty"`

	Change *Change `json:"change,omitempty"`
}

// AppValue names a message of the application by the place where it was first stored, and by its digest.
func AppValue(stream string, seq, digest uint64) string {
	return fmt.Sprintf("%s#%d %08x", stream, seq, uint32(digest))
}

// IsAcknowledged reports whether a stream has acknowledged a publish of the application or of a driver.
func (t *Traffic) IsAcknowledged() bool {
	return t.Seq > 0 && (t.Kind == AppPublish || t.Kind == AppDriven && t.Outcome == OK)
}

// IsWork reports whether a message reached the application, or one of its own arrived. Pulls, status
// messages and the management of streams are no work.
func (t *Traffic) IsWork() bool {
	switch t.Kind {
	case AppPublish:
		return !t.Reply || t.Outcome == OK || t.Conditional && t.Stream != ""
	case AppRequest:
		return strings.Contains(t.Subject, ".DIRECT.GET.") || strings.Contains(t.Subject, ".STREAM.MSG.GET.")
	}
	return t.Kind == AppDeliver || t.Kind == AppRespond
}

// Family is the subject with a * for each token that looks like an id: "orders.*.paid".
func (t *Traffic) Family() string {
	const longestWord = 20
	tokens := strings.Split(t.Subject, ".")
	for i, token := range tokens {
		if i > 0 && (len(token) > longestWord || strings.ContainsAny(token, "0123456789")) {
			tokens[i] = "*"
		}
	}
	return strings.Join(tokens, ".")
}

// Rule says what follows what in an application: every order leads to one invoice.
type Rule struct {
	Each    string `json:"each"`     // the subjects of the causes
	LeadsTo string `json:"leads_to"` // the subjects of their effects
	// By is the value that both have: "order.id" for a field of JSON, "header NAME", "token N" of the
	// subject, or "payload".
	By     string `json:"by"`
	As     string `json:"as,omitempty"`      // where the effect has it, if that differs
	OrMore bool   `json:"or_more,omitempty"` // a cause may have several effects
}

// Key is the value of a field, a header or a token by which a rule matches messages.
type Key struct {
	By    string `json:"by"`
	Value string `json:"value"`
}

// State is what matters of a stream or a consumer. Times are in ns.
type State struct {
	Subjects []string `json:"subjects,omitempty"` // that it stores or selects

	Window int64 `json:"window,omitempty"` // in which a stream detects duplicates
	// Whole means that the stream has removed no message, and that all were read back.
	Whole bool `json:"whole,omitempty"`

	Durable bool   `json:"durable,omitempty"`
	AckWait int64  `json:"ack_wait,omitempty"` // 0 without acks
	Pending uint64 `json:"pending,omitempty"`  // messages that wait for their first delivery
}

// Traffic writes what an application did or received.
func (r *Recorder) Traffic(x Traffic) {
	r.stamp(&x.At)
	r.write(tTraffic, &x, func(m *History) { m.Traffic = append(m.Traffic, &x) })
}

// slowConsumer matches the errors of the official clients, and no setting or counter of that name.
var slowConsumer = regexp.MustCompile(`nats: slow consumer|slowconsumerdetected|` +
	`slow consumers?(, messages dropped| detected| (for|on) sub|: sub)`)

// LogsSlowConsumer reports whether a line is the error of a client library that has dropped messages.
func LogsSlowConsumer(line string) bool {
	line = strings.ToLower(line)
	return strings.Contains(line, "slow") && slowConsumer.MatchString(line)
}
