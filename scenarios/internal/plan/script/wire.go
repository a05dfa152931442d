package script

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// This file builds a step's request, decides how many answers to wait for, and summarizes the answers.
// It is copied into exported tests, so it imports only nats.go and the standard library.
//
// A step is one request of a script, and an exported test is a standalone Go test that is generated from a script.

// AnswerWithin is the default request timeout. A pull request's expiry is added to it.
const AnswerWithin = 2 * time.Second

var relativeTime = regexp.MustCompile(`\{now([+-][^{}]+)\}`)

// Times holds the times that the [FixedTime] placeholders of a running script stand for.
type Times map[string]string

var fixedTime = regexp.MustCompile(`\{now([+-][^{}#]+)#\d+\}`)

// FixedTime returns a placeholder such as "{now-5s#1}". Unlike "{now-5s}", it stands for the same time in each step
// that has it. An update repeats a consumer's start time, which must not change.
func FixedTime(number int, offset time.Duration) string {
	return strings.Replace(fmt.Sprintf("{now+%v#%d}", offset, number), "+-", "-", 1)
}

// Resolve replaces the [FixedTime] placeholders in a payload. A placeholder's first use decides its time.
func (t Times) Resolve(data string) string {
	return fixedTime.ReplaceAllStringFunc(data, func(match string) string {
		offset, err := time.ParseDuration(fixedTime.FindStringSubmatch(match)[1])
		if err != nil {
			return match
		}
		t[match] = cmp.Or(t[match], time.Now().Add(offset).UTC().Format(time.RFC3339Nano))
		return t[match]
	})
}

// Message builds the message for a step. In the payload and the header values, it replaces a placeholder such as
// "{now+2s}" with that time in RFC 3339. It prefixes the payload with padding dots.
func Message(subject string, header nats.Header, data string, padding int) *nats.Msg {
	expand := func(text string) string {
		return relativeTime.ReplaceAllStringFunc(text, func(match string) string {
			d, err := time.ParseDuration(relativeTime.FindStringSubmatch(match)[1])
			if err != nil {
				return match
			}
			return time.Now().Add(d).UTC().Format(time.RFC3339Nano)
		})
	}
	m := nats.NewMsg(subject)
	m.Data = []byte(strings.Repeat(".", padding) + expand(data))
	for key, values := range header {
		for _, value := range values {
			m.Header.Add(key, expand(value))
		}
	}
	return m
}

var apiPrefix = regexp.MustCompile(`^\$JS\.([^.]+\.)??API\.`) // with or without a domain

// Prefixes of the calls that [splitAPISubject] returns.
const pullCall, getCall, directGetCall = "CONSUMER.MSG.NEXT.", "STREAM.MSG.GET.", "DIRECT.GET."

// splitAPISubject splits a subject of the JetStream API into a prefix such as "$JS.API." and a call such as
// "STREAM.INFO.ORDERS". Both are empty for any other subject.
func splitAPISubject(subject string) (prefix, call string) {
	if prefix = apiPrefix.FindString(subject); prefix == "" {
		return "", ""
	}
	return prefix, subject[len(prefix):]
}

// calls reports whether a subject belongs to the JetStream API, and its call has the given beginning.
func calls(subject, beginning string) bool {
	_, call := splitAPISubject(subject)
	return strings.HasPrefix(call, beginning)
}

// Awaits returns the timeout for the request m, and a function that reports whether more answers will follow. Call the
// function exactly once for each answer, because it counts the messages of a batch.
func Awaits(m *nats.Msg) (within time.Duration, more func(*nats.Msg) bool) {
	var r struct {
		Batch   int
		Expires time.Duration
		Last    []string `json:"multi_last"`
	}
	// Any other request has one answer. Its payload may be an application's, with fields of the same names.
	if calls(m.Subject, pullCall) || calls(m.Subject, getCall) || calls(m.Subject, directGetCall) {
		_ = json.Unmarshal(m.Data, &r) // the body is optional
	}
	endsWithStatus := calls(m.Subject, directGetCall) && (r.Batch > 0 || len(r.Last) > 0)
	return AnswerWithin + r.Expires, func(answer *nats.Msg) bool {
		if status := ServerStatus(answer); status != "" {
			return status == "100" // a heartbeat; any other status ends the request
		}
		r.Batch--
		return r.Batch > 0 || endsWithStatus
	}
}

// Settles returns how long to wait after the request m before the next step. Other nodes may learn the subjects of a
// new stream or consumer only after its creation has been answered.
func Settles(m *nats.Msg) time.Duration {
	if _, call := splitAPISubject(m.Subject); strings.Contains(call, ".CREATE.") {
		return 50 * time.Millisecond
	}
	return 0
}

// A Delivery identifies a message that a consumer has delivered.
type Delivery struct {
	Consumer string // $JS.ACK.STREAM.CONSUMER
	Seq      uint64 // the stream sequence
}

// ParseDelivery parses the reply subject of a consumer's message. It returns the zero value for any other subject.
func ParseDelivery(reply string) Delivery {
	// Metadata works only for a message that has a subscription.
	meta, err := (&nats.Msg{Reply: reply, Sub: &nats.Subscription{}}).Metadata()
	if err != nil {
		return Delivery{}
	}
	return Delivery{"$JS.ACK." + meta.Stream + "." + meta.Consumer, meta.Sequence.Stream}
}

// NoAnswer is the [Gist] of a request that got no answer.
const NoAnswer = "no answer"

// Prefixes of the [Gist] of a JetStream error and of a status message.
const refusal, onlyStatus = "error ", "status "

// Gist summarizes answers in one line, such as "stored as 3" or "error 10071". It omits timestamps and node names, so
// that the answers of different runs can be compared. Scripts store gists, so the wording must not change.
func Gist(answers ...*nats.Msg) string {
	var parts []string
	for _, m := range answers {
		switch status, seq := ServerStatus(m), ParseDelivery(m.Reply).Seq; {
		case status == "100": // a heartbeat
		case status != "":
			parts = append(parts, onlyStatus+status)
		case seq > 0:
			parts = append(parts, fmt.Sprint("message ", seq, " on ", m.Subject))
		case m.Header.Get("Nats-Sequence") != "":
			parts = append(parts, "message "+m.Header.Get("Nats-Sequence")+" on "+m.Header.Get("Nats-Subject"))
		default:
			parts = append(parts, gistOfJSON(m.Data))
		}
	}
	return cmp.Or(strings.Join(parts, ", "), NoAnswer)
}

// gistOfJSON summarizes a JetStream API response or a publish ack. It infers the kind of response from the fields that
// are present.
func gistOfJSON(data []byte) string {
	type position struct {
		Seq uint64 `json:"stream_seq"`
	}
	var a struct {
		nats.PubAck
		Value   string `json:"val"`
		Error   *nats.APIError
		State   *nats.StreamState
		Total   *int
		Created bool `json:"did_create"`
		Message *struct {
			Seq     uint64
			Subject string
			Data    []byte
		}
		Delivered   *position
		Floor       position `json:"ack_floor"`
		Pending     int      `json:"num_pending"`
		Unacked     int      `json:"num_ack_pending"`
		Redelivered int      `json:"num_redelivered"`
	}
	_ = json.Unmarshal(data, &a) // an ack's answer is empty
	switch s := a.State; {
	case a.Error != nil:
		return fmt.Sprint(refusal, a.Error.ErrorCode)
	case a.Message != nil:
		return fmt.Sprintf("message %d on %s: %.40q", a.Message.Seq, a.Message.Subject, bytes.TrimLeft(a.Message.Data, "."))
	case s != nil && !a.Created: // stream info
		return fmt.Sprintf("%d messages from %d to %d, %d deleted, %d subjects", s.Msgs, s.FirstSeq, s.LastSeq,
			s.NumDeleted, s.NumSubjects)
	case a.Delivered != nil: // consumer info
		return fmt.Sprintf("delivered %d, ack floor %d, %d unacked, %d redelivered, %d pending", a.Delivered.Seq,
			a.Floor.Seq, a.Unacked, a.Redelivered, a.Pending)
	case a.Duplicate:
		return fmt.Sprint("duplicate of ", a.Sequence)
	case a.Sequence > 0:
		return strings.TrimSuffix(fmt.Sprint("stored as ", a.Sequence, ", value ", a.Value), ", value ")
	case a.Total != nil && s == nil: // a list of streams or consumers
		return fmt.Sprint(*a.Total, " in all")
	}
	return "ok"
}
