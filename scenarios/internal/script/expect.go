package script

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// This file also goes into exported tests, so it imports only nats.go.

// An Expectation is what the author of a script says about the answer to one step.
type Expectation struct {
	Fields []Field `json:"fields,omitempty"`
	// Error is a code, a part of a description, or [AnyError]. With "" the request must succeed.
	Error string `json:"error,omitempty"`
	// Within is how long a read is repeated until it gets that answer.
	Within time.Duration `json:"within,omitempty"`
}

// A Field is one value of a [Reply].
type Field struct {
	Path  string `json:"path"`
	Test  string `json:"test,omitempty"` // "" for equality
	Value string `json:"value"`
	// The server leaves out zeros. Zero is the field's value then, provided that the answer has the object In. It is ""
	// for a field that is not known to exist.
	Zero string `json:"zero,omitempty"`
	In   string `json:"in,omitempty"`
}

// Words of an expectation.
const (
	AtLeast = "at_least"
	AtMost  = "at_most"
	Not     = "not"

	AnyError = "true"
	None     = "none" // the value of an empty list, and of what is absent

	separator = ", "
)

// LeaderWithin is how long a read is repeated while the cluster cannot answer it.
const LeaderWithin = 20 * time.Second

// A Reply is the answers to one request, as text by paths such as "state.messages". The value of a list has its items.
type Reply struct {
	Fields map[string]string
	Code   int    // err_code, or a status
	Error  string // "" for none
}

// Codes of a Reply.
const (
	notFound, expired, noResponders, noMessage = 404, 408, 503, 10037
)

// Refused is false for an error which only says that there is no message.
func (r Reply) Refused() bool {
	return r.Error != "" && !slices.Contains([]int{notFound, expired, noMessage}, r.Code)
}

// Unavailable reports whether the cluster could not answer, as during an election.
func (r Reply) Unavailable() bool {
	const unavailable, notLeader, streamOffline, consumerOffline = 10008, 10009, 10118, 10119
	return r.Error == NoAnswer ||
		slices.Contains([]int{noResponders, unavailable, notLeader, streamOffline, consumerOffline}, r.Code)
}

// Problem is the error in the server's words.
func (r Reply) Problem() string {
	if r.Code == 0 {
		return r.Error
	}
	return fmt.Sprintf("error %d (%s)", r.Code, r.Error)
}

// WithStatus adds the answer that nats.go has turned into an error.
func WithStatus(answers []*nats.Msg, err error) []*nats.Msg {
	if errors.Is(err, nats.ErrNoResponders) {
		return append(answers, &nats.Msg{Header: nats.Header{"Status": {strconv.Itoa(noResponders)}}})
	}
	return answers
}

// ReplyTo reads the answers to a request on a subject.
func ReplyTo(subject string, answers []*nats.Msg) Reply {
	switch {
	case len(answers) == 0:
		return Reply{Error: NoAnswer}
	case answers[0].Header.Get("Status") != "", strings.Contains(subject, ".CONSUMER.MSG.NEXT."),
		strings.Contains(subject, ".DIRECT.GET."):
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
		return Reply{Messages(nil).Fields, cmp.Or(int(e.ErrorCode), e.Code), cmp.Or(e.Description, "refused")}
	}
	if m := body.Message; m != nil && m.Seq > 0 {
		header := nats.Header{}
		stored, _ := nats.DecodeHeadersMsg(m.Hdrs) // it may have none
		maps.Copy(header, stored)
		header.Set(nats.JSSequence, fmt.Sprint(m.Seq))
		header.Set(nats.JSSubject, m.Subject)
		return Messages([]*nats.Msg{{Header: header, Data: m.Data}})
	}
	r := Reply{Fields: map[string]string{}}
	r.flatten("", answers[0].Data)
	return r
}

// Messages has their number, and a list for each of their properties. A status is an error only without a message.
func Messages(all []*nats.Msg) (r Reply) {
	lists, found := map[string][]string{}, false
	add := func(path, value string) { lists[path] = append(lists[path], Text(value)) }
	for _, m := range all {
		if status, err := strconv.Atoi(m.Header.Get("Status")); err == nil && len(m.Data) == 0 {
			if status >= 400 {
				r.Code, r.Error = status, cmp.Or(m.Header.Get("Description"), "no responders")
			}
			continue
		}
		seq, subject := m.Header.Get(nats.JSSequence), m.Subject
		if meta, err := (&nats.Msg{Reply: m.Reply, Sub: &nats.Subscription{}}).Metadata(); err == nil {
			seq = fmt.Sprint(meta.Sequence.Stream)
			add("delivered", fmt.Sprint(meta.NumDelivered))
			add("pending", fmt.Sprint(meta.NumPending))
		} else if subject == "" || strings.HasPrefix(subject, nats.InboxPrefix) {
			subject = m.Header.Get(nats.JSSubject)
		}
		add("seq", cmp.Or(seq, "0"))
		add("subject", subject)
		add("data", string(m.Data))
		for name := range m.Header {
			add("headers."+name, m.Header.Get(name))
		}
		found = m.Header.Get("KV-Operation")+m.Header.Get("Nats-Marker-Reason") == ""
	}
	if len(lists) > 0 {
		r = Reply{}
	}
	r.Fields = map[string]string{"messages": fmt.Sprint(len(lists["seq"])), "found": fmt.Sprint(found)}
	for path, values := range lists {
		r.Fields[path] = List(values)
	}
	return r
}

// List is the value of one.
func List(items []string) string { return cmp.Or(strings.Join(items, separator), None) }

// Text is the value of one. It is quoted where it could be taken for a list.
func Text(text string) string {
	if text == "" || strings.Contains(text, separator) {
		return strings.ReplaceAll(strconv.Quote(text), separator, `,\ `)
	}
	return text
}

// Join makes the path of a field in an object.
func Join(object, field string) string { return strings.TrimPrefix(object+"."+field, ".") }

func (r Reply) flatten(path string, value json.RawMessage) {
	var object map[string]json.RawMessage
	var list []json.RawMessage
	text := string(bytes.TrimSpace(value))
	switch {
	case text == "null":
		return
	case json.Unmarshal(value, &object) == nil:
		for name, field := range object {
			r.flatten(Join(path, name), field)
		}
	case json.Unmarshal(value, &list) == nil:
		var items []string
		for i, item := range list {
			at := Join(path, strconv.Itoa(i))
			r.flatten(at, item)
			items = append(items, r.Fields[at])
		}
		text, r.Fields[Join(path, "count")] = List(items), strconv.Itoa(len(list))
	default:
		_ = json.Unmarshal(value, &text) // a number stays as it is
		text = Text(text)
	}
	r.Fields[path] = text
}

// Compare says how a reply differs, or returns "". An error means that a field may be misspelt.
func (e Expectation) Compare(r Reply) (difference string, _ error) {
	switch {
	case e.Error != "" && e.matchesError(r):
		return "", nil
	case e.Error != "", r.Refused(), r.Error != "" && len(e.Fields) == 0:
		return fmt.Sprintf("wanted %v, and got %s", e, cmp.Or(r.Problem(), "no error")), nil
	}
	var missed Expectation
	var got []string
	for _, f := range e.Fields {
		value := r.Fields[f.Path]
		switch {
		case value != "":
		case f.Zero == "":
			return "", fmt.Errorf("the answer has no field %s: %.300s", f.Path, r.Fields[""])
		case f.In == "" || r.Fields[f.In] != "":
			value = f.Zero
		default:
			value = None
		}
		if !f.holds(value) {
			missed.Fields, got = append(missed.Fields, f), append(got, fmt.Sprintf("%s: %.200s", f.Path, value))
		}
	}
	if missed.Within = e.Within; len(got) == 0 {
		return "", nil
	}
	if r.Error != "" {
		return fmt.Sprintf("wanted %v, and got no message", missed), nil
	}
	return fmt.Sprintf("wanted %v, and got {%s}", missed, strings.Join(got, "; ")), nil
}

func (e Expectation) matchesError(r Reply) bool {
	if code, err := strconv.Atoi(e.Error); err == nil {
		return r.Error != "" && r.Code == code
	}
	if e.Error == AnyError {
		return r.Error != ""
	}
	return strings.Contains(strings.ToLower(r.Error), strings.ToLower(e.Error))
}

// holds applies a test to each item of a list.
func (f Field) holds(value string) bool {
	if f.Test == "" {
		return value == f.Value
	}
	return !slices.ContainsFunc(strings.Split(value, separator), f.excludes)
}

func (f Field) excludes(item string) bool {
	got, err := strconv.ParseFloat(item, 64)
	bound, _ := strconv.ParseFloat(f.Value, 64) // a script with another bound is refused
	switch f.Test {
	case AtLeast:
		return err != nil || got < bound
	case AtMost:
		return err != nil || got > bound
	}
	return slices.Contains(strings.Split(f.Value, separator), item)
}

// Settled reports whether a read that was first sent some time ago need not be repeated.
func (e Expectation) Settled(r Reply, after time.Duration) bool {
	if difference, err := e.Compare(r); difference == "" && err == nil {
		return true
	}
	if r.Unavailable() {
		return after >= cmp.Or(e.Within, LeaderWithin)
	}
	return after >= e.Within
}

// String is such as "{state.messages: 0} within 10s".
func (e Expectation) String() string {
	var parts []string
	for _, f := range e.Fields {
		parts = append(parts, strings.TrimSpace(f.Path+": "+strings.ReplaceAll(f.Test, "_", " "))+" "+f.Value)
	}
	text := "no error"
	switch {
	case e.Error == AnyError:
		text = "an error"
	case e.Error != "":
		text = "the error " + e.Error
	case len(parts) > 0:
		text = "{" + strings.Join(parts, "; ") + "}"
	}
	if e.Within > 0 {
		text += fmt.Sprint(" within ", e.Within)
	}
	return text
}
