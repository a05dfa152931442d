package script

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// A script is a fixed list of requests and faults, with the expected results. This file turns the messages that answer
// a request into a Reply: an error, or a tree of typed values. It is copied into exported tests, so it imports only
// nats.go and the standard library.
//
// A script's step can then test a value by its path, such as "state.messages" in a stream's info or "data" in fetched
// messages.

// A Reply is the parsed result of one request.
type Reply struct {
	Code  int    // the err_code of a JetStream error, or a status code
	Error string // the error's description, [NoAnswer] after a timeout, or "" after a success

	// After is the time from a read's first attempt until this reply. The caller sets it. It stays 0 for a request
	// that is sent only once, because that request's timeout already excludes a late reply.
	After time.Duration
	// Lasting is true if the error cannot be explained by a leader election. The caller sets it; see [Recipient].
	Lasting bool

	status     int  // the code that a JetStream error has besides its err_code, such as 404
	emptyFetch bool // the server accepted a pull request, and ended it with the status in Code for lack of messages
	body       replyNode
}

// A replyNode is a part of a reply: an object, a list or a single value.
type replyNode struct {
	value  Value
	fields map[string]replyNode // not nil for an object
	items  []replyNode          // not nil for a list
}

// Values of [Reply.Code].
const (
	notFound, expired, conflict, noResponders = 404, 408, 409, 503
	noMessage                                 = 10037 // JetStream's err_code; the others are status codes
)

// Refused reports whether the request failed, including by timeout. An error that only means "no message" does not
// count. The predicates on a reply differ as follows:
//
//	reply                        failed  Refused  Unavailable
//	empty fetch                  no      no       no
//	get of a missing message     yes     no       no
//	wrong last sequence          yes     yes      no
//	timeout, or no responders    yes     yes      yes
func (r Reply) Refused() bool {
	return r.Error != "" && !r.emptyFetch && r.Code != notFound && r.Code != noMessage
}

// failed reports whether an application would see the reply as an error.
func (r Reply) failed() bool { return r.Error != "" && !r.emptyFetch }

// Unavailable reports whether the cluster could not answer, as during an election.
func (r Reply) Unavailable() bool {
	const unavailable, notLeader, streamOffline, consumerOffline = 10008, 10009, 10118, 10119
	if r.Code == conflict {
		return r.Error == "Leadership Change" || r.Error == "Server Shutdown"
	}
	return r.Error == NoAnswer ||
		slices.Contains([]int{noResponders, unavailable, notLeader, streamOffline, consumerOffline}, r.Code)
}

// Problem formats the reply's error with its code, or returns "" after a success.
func (r Reply) Problem() string {
	if r.Code == 0 {
		return r.Error
	}
	return fmt.Sprintf("error %d (%s)", r.Code, r.Error)
}

// WithStatus appends a 503 status message to answers if err is [nats.ErrNoResponders]. nats.go converts that message
// into an error, but [ReplyTo] needs the message.
func WithStatus(answers []*nats.Msg, err error) []*nats.Msg {
	if errors.Is(err, nats.ErrNoResponders) {
		return append(answers, &nats.Msg{Header: nats.Header{"Status": {strconv.Itoa(noResponders)}}})
	}
	return answers
}

// ServerStatus returns the code of a status message from the server, such as "404", or "" for any other message.
//
// nats.go presents a status line as the header "Status", which an application may set too. Unlike a stored
// message, a status has no payload and no stream sequence. Outside an inbox it also always has a description.
func ServerStatus(m *nats.Msg) string {
	status := m.Header.Get("Status")
	stored := ParseDelivery(m.Reply).Seq > 0 || m.Header.Get(nats.JSSequence) != ""
	if !statusCode.MatchString(status) || len(m.Data) > 0 || stored {
		return ""
	}
	if !sentToInbox(m) && m.Header.Get("Description") == "" {
		return ""
	}
	return status
}

var statusCode = regexp.MustCompile(`^\d{3}$`)

// serverStatusCode is [ServerStatus] as a number, or 0 for an application's message.
func serverStatusCode(m *nats.Msg) int {
	code, _ := strconv.Atoi(ServerStatus(m))
	return code
}

// sentToInbox reports whether m was addressed to an inbox. An empty subject counts, because a run's record of its
// requests and answers omits inbox subjects.
func sentToInbox(m *nats.Msg) bool {
	return m.Subject == "" || strings.HasPrefix(m.Subject, nats.InboxPrefix)
}

// ReplyTo parses the messages that answered a request on subject. Pull requests and gets yield the fields of
// [Messages]; other requests yield the fields of their JSON response.
func ReplyTo(subject string, answers []*nats.Msg) Reply {
	const heartbeat = 100
	switch {
	case !slices.ContainsFunc(answers, func(m *nats.Msg) bool { return serverStatusCode(m) != heartbeat }):
		return Reply{Error: NoAnswer} // nothing arrived, or only heartbeats
	case calls(subject, pullCall):
		r := Messages(answers)
		r.emptyFetch = r.Code == notFound || r.Code == expired
		return r
	case serverStatusCode(answers[0]) != 0, calls(subject, directGetCall):
		return Messages(answers)
	}
	var body struct {
		Error   *nats.APIError
		Message *struct {
			Subject    string
			Seq        uint64
			Hdrs, Data []byte
		}
	}
	_ = json.Unmarshal(answers[0].Data, &body) // an ack's answer is empty
	if e := body.Error; e != nil {
		// Start from an empty list of messages, so that a step can still test the fields "messages" and "found".
		r := Messages(nil)
		r.Code, r.Error = cmp.Or(int(e.ErrorCode), e.Code), cmp.Or(e.Description, "refused")
		r.status = e.Code
		return r
	}
	if m := body.Message; m != nil && m.Seq > 0 { // convert a STREAM.MSG.GET answer to the form of a direct get
		header := nats.Header{}
		stored, _ := nats.DecodeHeadersMsg(m.Hdrs) // it may have none
		maps.Copy(header, stored)
		header.Set(nats.JSSequence, fmt.Sprint(m.Seq))
		header.Set(nats.JSSubject, m.Subject)
		r := Messages([]*nats.Msg{{Header: header, Data: m.Data}})
		r.setHeaders([]nats.Header{stored}) // the server has not sent the two headers above
		return r
	}
	if !json.Valid(answers[0].Data) {
		return Reply{body: replyNode{value: TextValue(string(answers[0].Data))}}
	}
	return Reply{body: parseReplyNode(answers[0].Data)}
}

// Messages builds a reply from delivered messages. The reply has the number of messages, and for each property (seq,
// subject, data and so on) a list of the messages' values. An error status becomes the reply's error only if no message
// arrived.
func Messages(all []*nats.Msg) (r Reply) {
	fields := map[string]replyNode{}
	var headers []nats.Header
	count := 0
	add := func(name string, v Value) { fields[name] = fields[name].paddedTo(count).with(v) }
	found := false
	for _, m := range all {
		if code := serverStatusCode(m); code != 0 {
			// Lower codes, such as heartbeats, are not errors. The status 503 comes without a description.
			if code >= 400 {
				r.Code, r.Error = code, cmp.Or(m.Header.Get("Description"), "no responders")
			}
			continue
		}
		subject := m.Subject
		seq, _ := strconv.ParseUint(m.Header.Get(nats.JSSequence), 10, 64) // 0 for a message that no stream has
		// Metadata parses a consumer's ack subject, but only for a message that has a subscription.
		if meta, err := (&nats.Msg{Reply: m.Reply, Sub: &nats.Subscription{}}).Metadata(); err == nil {
			seq = meta.Sequence.Stream
			add("delivered", wholeNumber(meta.NumDelivered))
			add("pending", wholeNumber(meta.NumPending))
		} else if sentToInbox(m) {
			subject = m.Header.Get(nats.JSSubject)
		}
		add("seq", wholeNumber(seq))
		add("subject", TextValue(subject))
		add("data", TextValue(string(m.Data)))
		headers = append(headers, m.Header)
		count++
		isDeleteMarker := m.Header.Get("KV-Operation") != "" || m.Header.Get("Nats-Marker-Reason") != ""
		found = !isDeleteMarker // the last message decides
	}
	// Drop the error: a status that follows messages only marks the end of the batch.
	if count > 0 {
		r = Reply{}
	}
	for name, list := range fields {
		fields[name] = list.paddedTo(count)
	}
	fields["messages"] = replyNode{value: wholeNumber(uint64(count))}
	fields["found"] = replyNode{value: Value{Type: TypeBool, Text: strconv.FormatBool(found)}}
	r.body.fields = fields
	r.setHeaders(headers)
	return r
}

// ofKey returns the reply as nats.go's KeyValue.Get presents it: a delete marker is the same error as a missing key.
func (r Reply) ofKey() Reply {
	if r.Error == "" && r.body.fields["found"].value.Text == "false" {
		r.Code, r.status, r.Error = noMessage, notFound, "no message found, only a delete marker: key not found"
	}
	return r
}

// setHeaders sets the field "headers" of a reply with messages, given the header of each message.
func (r Reply) setHeaders(headers []nats.Header) {
	lists := map[string]replyNode{}
	for i, header := range headers {
		for name := range header {
			lists[name] = lists[name].paddedTo(i).with(TextValue(header.Get(name)))
		}
	}
	for name, list := range lists {
		lists[name] = list.paddedTo(len(headers))
	}
	if len(lists) == 0 {
		delete(r.body.fields, "headers")
		return
	}
	names := strings.Join(slices.Sorted(maps.Keys(lists)), ", ")
	r.body.fields["headers"] = replyNode{value: Value{Type: TypeNested, Text: "{" + names + "}"}, fields: lists}
}

// with returns the list n with v appended.
func (n replyNode) with(v Value) replyNode {
	return replyNode{items: append(n.items, replyNode{value: v})}
}

// paddedTo returns the list n with absent values appended until it has the given length. Each list has an item for
// every message, because a test of "each item" must also see the messages that lack the property.
func (n replyNode) paddedTo(length int) replyNode {
	return replyNode{items: append(n.items, make([]replyNode, length-len(n.items))...)}
}

func wholeNumber(n uint64) Value { return Value{Type: TypeNumber, Text: strconv.FormatUint(n, 10)} }

// parseReplyNode reads valid JSON.
func parseReplyNode(encoded json.RawMessage) replyNode {
	n := replyNode{value: JSONValue(encoded)}
	var fields map[string]json.RawMessage
	var items []json.RawMessage
	switch {
	case n.value.Type != TypeNested:
	case json.Unmarshal(encoded, &fields) == nil:
		n.fields = map[string]replyNode{}
		for name, field := range fields {
			n.fields[name] = parseReplyNode(field)
		}
	case json.Unmarshal(encoded, &items) == nil:
		n.items = []replyNode{}
		for _, item := range items {
			n.items = append(n.items, parseReplyNode(item))
		}
	}
	return n
}

// find follows a path such as "sources.0.lag" or "sources.count". A key may contain dots, as the subject in
// "subjects.orders.new" does, so find tries the longest key first.
func (n replyNode) find(path string) (_ replyNode, ok bool) {
	if path == "" {
		return n, true
	}
	// Only a JSON list takes an index or "count". The lists that Messages builds do not, so that "headers.X.0"
	// names the header "X.0".
	if n.value.Type == TypeNested && n.items != nil {
		if path == "count" {
			return replyNode{value: wholeNumber(uint64(len(n.items)))}, true
		}
		index, rest, _ := strings.Cut(path, ".")
		if i, err := strconv.Atoi(index); err == nil && i >= 0 && i < len(n.items) {
			return n.items[i].find(rest)
		}
	}
	for end := len(path); end > 0; end = strings.LastIndex(path[:end], ".") {
		if field, ok := n.fields[path[:end]]; ok {
			if found, ok := field.find(strings.TrimPrefix(path[end:], ".")); ok {
				return found, true
			}
		}
	}
	return replyNode{}, false
}

// values returns the items of a list, or the value of any other node.
func (n replyNode) values() (values Values) {
	if n.items == nil {
		return Values{n.value}
	}
	for _, item := range n.items {
		values = append(values, item.value)
	}
	return values.orAbsent()
}
