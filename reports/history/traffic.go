package history

import (
	"fmt"
	"regexp"
	"strings"
)

// This file defines how the traffic of the application under test is recorded. An instance is one
// process of the application. A driver is a client that the harness runs to give the application
// work. The read-back is the harness's read of the streams at the end of a run.

// TrafficKind tells what a [Traffic] is about.
type TrafficKind string

// Kinds of traffic. The comments name the fields that each has, besides At and Instance.
const (
	// Instance lifecycle.

	AppStart TrafficKind = "start"
	AppExit  TrafficKind = "exit" // Text; By is the application or the harness; Outcome is Failed for a failure
	AppLog   TrafficKind = "log"  // Text is a line of its output

	// Connections. All have Conn and Node.

	AppDial       TrafficKind = "dial"       // an attempt that ended before login completed; Text says why
	AppConnect    TrafficKind = "connect"    // Text is the client's name and language
	AppDisconnect TrafficKind = "disconnect" // By
	AppError      TrafficKind = "error"      // Text is an -ERR, or why the server dropped the connection

	// Protocol messages.

	AppSubscribe TrafficKind = "subscribe" // Subject, Queue
	// AppUnsubscribe has Subject and Queue or, if the application stopped reading a consumer that
	// could deliver more, Stream and Consumer. Outcome is Failed if that consumer had just reported an
	// error.
	AppUnsubscribe TrafficKind = "unsubscribe"
	// AppPublish has Subject, MsgID, Digest and Keys. If Reply is set it also has an Outcome: OK with
	// Done (plus Stream and Seq if a stream acked), or Failed with Done and Text. Outcome is what the
	// servers answered. If Fault is set, the application never saw that answer.
	AppPublish TrafficKind = "publish"
	AppRespond TrafficKind = "respond" // the answer to a request on Subject, which had arrived at Since
	AppRequest TrafficKind = "request" // to the JetStream API: Subject; Stream and Consumer for a pull; TTL for a pause
	// AppDeliver has Subject, MsgID, Digest, Keys and Filter. From a consumer it also has Stream, Consumer,
	// Seq and Count.
	AppDeliver TrafficKind = "deliver"
	AppAck     TrafficKind = "ack" // Stream, Consumer, Seq, Count; Text is one of the Said constants

	// Server state.

	AppConsumer TrafficKind = "consumer" // Stream, Consumer, State; Instance is "" if the harness asked
	AppStream   TrafficKind = "stream"   // Stream, State; it follows the stream's AppStored
	AppChange   TrafficKind = "change"   // Stream, Change: what the application did to a stream or a consumer
	// AppStored is a message found in the read-back. Only two kinds are recorded: a message whose
	// publish was never answered, and a [Rule]'s cause that appears in no other traffic. It has Stream,
	// Seq, Subject, MsgID, Digest and Keys.
	AppStored TrafficKind = "stored"

	// Results of a user's verification command, which looks outside NATS. Subject names the command.

	AppEffect   TrafficKind = "effect"   // the command printed the single element of Values, Count times
	AppVerified TrafficKind = "verified" // the command, started at Since, ended: Outcome, and Text on failure

	AppDriven TrafficKind = "driven" // like AppPublish, but by a driver; never Failed
	// AppCalled records that the instance publishes to the [Traffic.Family] in Subject on behalf of
	// other services, as an API does for each request from a frontend. The evidence is that the
	// publishes stopped while the harness paused those services, and then resumed. Text names them.
	AppCalled TrafficKind = "called"

	AppEnd  TrafficKind = "end"  // the run is over; the application may still finish its work
	AppFull TrafficKind = "full" // [MaxTraffic] was reached; later messages are not recorded
)

// Values of Op.Target for an operation of the kind [Call]. Op.Value is then the unique value that
// identifies the request, or "".
const (
	TargetReported = "application" // a program printed the outcome when it knew it
	TargetDriven   = "drive"       // the harness gave work to the application
)

// MaxTraffic is the maximum number of message records in one run.
const MaxTraffic = 1_000_000

// Values of Traffic.By: who closed a connection or ended an instance.
const (
	ByApplication = "application"
	ByServer      = "server"
	ByHarness     = "harness"
)

// Kinds of acknowledgement that an application can send for a delivery.
const (
	SaidAck      = "ack"
	SaidNak      = "nak"
	SaidTerm     = "term"
	SaidProgress = "in-progress"
)

// Said returns the kind of acknowledgement that nats-server reads from an ack payload, or "" if the
// server ignores the payload. It mirrors the server's consumer.processAck.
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

// Traffic records one action or event of the application under test. It contains no payloads or
// credentials. A publish is recorded when its response arrives, so records are not sorted by At.
type Traffic struct {
	At       int64       `json:"at"`
	Kind     TrafficKind `json:"kind"`
	Instance string      `json:"app,omitempty"`  // "shop", or "shop-2" where there are several
	Conn     int         `json:"conn,omitempty"` // counts the connections of the instance, from 1
	Node     string      `json:"node,omitempty"`

	Subject string `json:"subject,omitempty"`
	Filter  string `json:"filter,omitempty"` // the subscription's subject, if no consumer is involved
	Queue   string `json:"queue,omitempty"`
	MsgID   string `json:"id,omitempty"`     // Nats-Msg-Id
	Digest  uint64 `json:"digest,omitempty"` // a hash of the payload and the application's own headers
	Keys    []Key  `json:"keys,omitempty"`

	Payload uint64   `json:"payload,omitempty"` // the digest of the payload alone, if that differs
	Values  []string `json:"values,omitempty"`  // the unique values of requests that it carries

	// Properties of a publish, as in [Op]. In histories before rules revision 18, Bytes is 0 for a message that only ends
	// an atomic batch, and every message of a batch is Conditional.
	Bytes  int    `json:"bytes,omitempty"`
	TTL    int64  `json:"ttl,omitempty"`
	Rollup string `json:"rollup,omitempty"`

	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Seq      uint64 `json:"seq,omitempty"`   // in the stream
	Count    uint64 `json:"count,omitempty"` // delivery count; 1 for the first delivery

	Since       int64   `json:"since,omitempty"`
	Done        int64   `json:"done,omitempty"`
	Outcome     Outcome `json:"outcome,omitempty"`
	Reply       bool    `json:"reply,omitempty"`       // the message asks for an answer
	Duplicate   bool    `json:"duplicate,omitempty"`   // the publish ack reported a duplicate
	Conditional bool    `json:"conditional,omitempty"` // it, or its atomic batch, expects a last sequence

	By    string `json:"by,omitempty"`
	Fault string `json:"fault,omitempty"` // the fault that dropped the message or its response
	Text  string `json:"text,omitempty"`
	State *State `json:"state,omitempty"`

	Change *Change `json:"change,omitempty"`
}

// AppValue returns the identifier of an application message, built from the stream and sequence
// where it was first stored, and its digest.
func AppValue(stream string, seq, digest uint64) string {
	return fmt.Sprintf("%s#%d %08x", stream, seq, uint32(digest))
}

// IsAcknowledged reports whether a stream has acknowledged a publish of the application or of a driver.
func (t *Traffic) IsAcknowledged() bool {
	return t.Seq > 0 && (t.Kind == AppPublish || t.Kind == AppDriven && t.Outcome == OK)
}

// IsWork reports whether t shows the application making progress: a delivery, a response, a message
// get, or a publish that went through. Pull requests, status messages and stream management do not
// count.
func (t *Traffic) IsWork() bool {
	switch t.Kind {
	case AppPublish:
		// A stream may rightly reject a conditional publish, so that counts as work too.
		return !t.Reply || t.Outcome == OK || t.Conditional && t.Stream != ""
	case AppRequest:
		return strings.Contains(t.Subject, ".DIRECT.GET.") || strings.Contains(t.Subject, ".STREAM.MSG.GET.")
	}
	return t.Kind == AppDeliver || t.Kind == AppRespond
}

// Family returns the subject with each token that looks like an ID replaced by "*", as in
// "orders.*.paid". The heuristic matches long tokens and tokens with a digit, except the first
// token.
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

// A Rule states that each message of one kind (a cause) must lead to a message of another kind (its
// effect). For example, every order leads to one invoice.
type Rule struct {
	Each    string `json:"each"`     // the subjects of the causes
	LeadsTo string `json:"leads_to"` // the subjects of their effects
	// By locates the value that links a cause to its effect: a JSON field such as "order.id", "header
	// NAME", "token N" of the subject, or "payload".
	By     string `json:"by"`
	As     string `json:"as,omitempty"`      // the value's location in the effect, if different
	OrMore bool   `json:"or_more,omitempty"` // a cause may have several effects
}

// Key is the value of a field, a header or a token by which a rule matches messages.
type Key struct {
	By    string `json:"by"`
	Value string `json:"value"`
}

// State holds the properties of a stream or consumer that the checkers need. Durations are in
// nanoseconds.
type State struct {
	Subjects []string `json:"subjects,omitempty"` // the stream's subjects or the consumer's filters

	Window int64 `json:"window,omitempty"` // the stream's duplicate window
	// Whole means that the stream has removed no message, and that all were read back.
	Whole bool `json:"whole,omitempty"`

	Durable bool   `json:"durable,omitempty"`
	AckWait int64  `json:"ack_wait,omitempty"` // 0 without acks
	Pending uint64 `json:"pending,omitempty"`  // messages that wait for their first delivery
}

// Traffic records an action or event of the application.
func (r *Recorder) Traffic(x Traffic) {
	r.stamp(&x.At)
	r.write(tTraffic, &x, func(m *History) { m.Traffic = append(m.Traffic, &x) })
}

// slowConsumer matches the slow consumer errors of the official client libraries, but not settings
// or counters with similar names.
var slowConsumer = regexp.MustCompile(`nats: slow consumer|slowconsumerdetected|` +
	`slow consumers?(, messages dropped| detected| (for|on) sub|: sub)`)

// LogsSlowConsumer reports whether a line is the error of a client library that has dropped messages.
func LogsSlowConsumer(line string) bool {
	line = strings.ToLower(line)
	return strings.Contains(line, "slow") && slowConsumer.MatchString(line)
}
