package script

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// A script is a list of requests with the answers that they must get. When a request fails, this file tells a brief
// outage during a leader election from a lasting error.
//
// A timeout or "no responders" may only mean that a leader was being elected, so it does not show that the server
// refuses a request. The request cannot be sent again, because it may change something. Instead we ask the cluster
// about the request's recipient: the stream of a publish, the consumer of a fetch or an ack, and for other API calls
// the meta leader and the stream or consumer that they name. An outage of any other stream does not count.
//
// The file is copied into exported tests, so it imports only nats.go and the standard library.

// A Recipient is the stream, consumer or meta leader that has to answer a request on Subject.
type Recipient struct {
	Conn    *nats.Conn // the connection that sent the request
	Subject string
	// Stream is the stream that the script has created for Subject, if any. It is used only if there is no meta leader
	// to ask, because a stream can work without a meta leader.
	Stream string
}

type recipientState int

const (
	recipientServes      recipientState = iota // it exists and has a leader
	recipientAbsent                            // a leader answered that it does not exist
	recipientUnavailable                       // no leader answered in time
)

// Absent reports whether reply is "no responders" because the recipient does not exist.
func (to Recipient) Absent(reply Reply) bool {
	return reply.Code == noResponders && to.state(AnswerWithin) == recipientAbsent
}

// ErrorLasts reports whether the cause of an error reply outlasts a leader election. reply must be an error that an
// election can also cause. Unless the recipient does not exist, ErrorLasts blocks for [LeaderWithin] and then asks
// about the recipient again.
func (to Recipient) ErrorLasts(ctx context.Context, reply Reply) bool {
	if to.Absent(reply) {
		return true
	}
	select {
	case <-ctx.Done():
		return false
	case <-time.After(LeaderWithin):
	}
	const timeout = 10 * time.Second // generous, so that a slow recipient is not taken for an unavailable one
	state := to.state(timeout)
	// A missing recipient explains "no responders", but not a timeout.
	return state == recipientUnavailable || state == recipientAbsent && reply.Code == noResponders
}

// state asks the cluster whether the recipient exists and has a leader. timeout applies to each request.
func (to Recipient) state(timeout time.Duration) recipientState {
	prefix, call := splitAPISubject(to.Subject) // such as "$JS.API." and "STREAM.INFO.ORDERS"
	q := inquiry{nc: to.Conn, prefix: prefix, timeout: timeout}
	if prefix == "" {
		q.prefix = "$JS.API."
	}
	stream, consumer := namesInCall(call)
	if ack, isAck := strings.CutPrefix(to.Subject, "$JS.ACK."); isAck {
		stream, consumer = firstTwoTokens(ack)
		return q.stateOf(stream, consumer)
	}
	switch {
	case call == "": // not an API request, but a publish
		return q.stateOfSubject(to.Subject, to.Stream)
	case strings.HasPrefix(call, pullCall):
		return q.stateOf(stream, consumer)
	case strings.HasPrefix(call, directGetCall):
		info, state := q.ask("STREAM.INFO."+stream, nil)
		if state == recipientServes && !info.Config.AllowDirect { // nothing subscribes to its direct gets
			return recipientAbsent
		}
		return state
	}
	// Any other API call needs the meta leader. Only the meta leader answers STREAM.NAMES, so that serves as a probe.
	if _, meta := q.ask("STREAM.NAMES", nil); meta != recipientServes || stream == "" {
		return meta
	}
	// The API answers for a stream or consumer that does not exist, so its absence explains no missing answer.
	if q.stateOf(stream, consumer) == recipientUnavailable {
		return recipientUnavailable
	}
	return recipientServes
}

// namesInCall returns the stream and the consumer that a call such as "CONSUMER.MSG.NEXT.ORDERS.worker" names.
func namesInCall(call string) (stream, consumer string) {
	tokens := strings.Split(call, ".")
	verbs := 2 // the tokens before the names: two in STREAM.INFO, three in STREAM.MSG.GET
	if len(tokens) > 1 && slices.Contains([]string{"MSG", "LEADER", "PEER", "DURABLE"}, tokens[1]) {
		verbs++
	}
	stream, consumer = firstTwoTokens(strings.Join(tokens[min(verbs, len(tokens)):], "."))
	switch tokens[0] {
	case "CONSUMER":
		return stream, consumer
	case "STREAM", "DIRECT":
		return stream, ""
	}
	return "", ""
}

func firstTwoTokens(subject string) (first, second string) {
	first, rest, _ := strings.Cut(subject, ".")
	second, _, _ = strings.Cut(rest, ".")
	return first, second
}

// An inquiry sends read-only JetStream API requests about a recipient.
type inquiry struct {
	nc      *nats.Conn
	prefix  string
	timeout time.Duration // of each request
}

type inquiryAnswer struct {
	Streams []string
	Cluster *struct{ Leader string }
	Config  struct {
		AllowDirect bool `json:"allow_direct"`
	}
}

// stateOfSubject returns the state of the stream that stores a subject. createdStream is the stream that the script
// has created for the subject, or ""; it is asked if there is no meta leader to look the subject up.
func (q inquiry) stateOfSubject(subject, createdStream string) recipientState {
	filter, _ := json.Marshal(map[string]string{"subject": subject}) //nolint:errchkjson // strings always encode
	names, meta := q.ask("STREAM.NAMES", filter)
	switch {
	case meta == recipientUnavailable && createdStream != "":
		return q.stateOf(createdStream, "")
	case meta == recipientUnavailable:
		return recipientUnavailable
	case len(names.Streams) == 0:
		return recipientAbsent
	}
	return q.stateOf(names.Streams[0], "")
}

// stateOf returns the state of a consumer, or of the stream if consumer is empty.
func (q inquiry) stateOf(stream, consumer string) recipientState {
	call := "STREAM.INFO." + stream
	if consumer != "" {
		call = "CONSUMER.INFO." + stream + "." + consumer
	}
	_, state := q.ask(call, nil)
	return state
}

// ask sends an API request and waits for a leader's answer. It ignores answers that report an outage, because other
// nodes may send those first, for example if they know no meta leader.
func (q inquiry) ask(call string, body []byte) (inquiryAnswer, recipientState) {
	inbox, err := q.nc.SubscribeSync(q.nc.NewInbox())
	if err != nil {
		return inquiryAnswer{}, recipientUnavailable
	}
	defer func() { _ = inbox.Unsubscribe() }() // it fails only on a closed connection
	err = q.nc.PublishRequest(q.prefix+call, inbox.Subject, body)
	for deadline := time.Now().Add(q.timeout); err == nil; {
		var m *nats.Msg
		if m, err = inbox.NextMsg(time.Until(deadline)); err != nil {
			break
		}
		var answer inquiryAnswer
		_ = json.Unmarshal(m.Data, &answer) // ReplyTo reads the errors
		switch r := ReplyTo(q.prefix+call, []*nats.Msg{m}); {
		case r.Unavailable(), answer.Cluster != nil && answer.Cluster.Leader == "": // wait for a better answer
		case r.Error != "":
			return answer, recipientAbsent
		default:
			return answer, recipientServes
		}
	}
	return inquiryAnswer{}, recipientUnavailable
}
