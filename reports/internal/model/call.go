package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Names of calls. Those of the JetStream API are their subjects without the prefix and the names.
const (
	apiPublish = "PUBLISH" // to any subject outside of $JS
	apiAck     = "ACK"

	apiAccount   = "INFO"
	apiCreate    = "STREAM.CREATE"
	apiUpdate    = "STREAM.UPDATE"
	apiDelete    = "STREAM.DELETE"
	apiSnapshot  = "STREAM.SNAPSHOT"
	apiRestore   = "STREAM.RESTORE"
	apiRestored  = "SNAPSHOT.RESTORE" // ends the upload; its answer is that of a creation
	apiInfo      = "STREAM.INFO"
	apiNames     = "STREAM.NAMES"
	apiList      = "STREAM.LIST"
	apiPurge     = "STREAM.PURGE"
	apiMsgGet    = "STREAM.MSG.GET"
	apiMsgDelete = "STREAM.MSG.DELETE"
	apiDirectGet = "DIRECT.GET"

	apiPeerRemove = "STREAM.PEER.REMOVE"
)

// effect says whether a call changed anything.
type effect uint8

const (
	maybe effect = iota
	yes
	no
)

// call is one request or publish with its answers.
type call struct {
	*history.Op
	Span // in which it took effect: never if it did not, and open-ended if it may not have

	account          string
	api              string // "STREAM.PURGE", "CONSUMER.MSG.NEXT", apiPublish, apiAck
	stream, consumer string // that it names; the stream of a publish is the one that answered
	rest             string // of the subject, behind the names

	effect   effect
	code     int    // err_code of a refusal, or the status of an answer without a body
	reason   string // of a refusal
	answered int64  // when the first answer came; forever for none
	latest   int64  // it cannot take effect after this time
	spread   int64  // by this time all nodes know of its effect, if it has one
	calm     bool   // no trouble overlaps it, so the only leader answered

	config      *streamConfig // that a creation or an edit asks for
	ack         pubAck        // of a publish
	interpreted bool          // a publish that the rules for plain ones leave alone
}

// pubAck is the answer to a publish.
type pubAck struct {
	Stream    string `json:"stream"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate"`
	Value     string `json:"val"`
	Batch     string `json:"batch"`
	Count     uint64 `json:"count"`
}

// request decodes the JSON that a call sent. An empty request is the zero value.
func request[T any](c *call) (v T, ok bool) {
	ok = c.Wire.Data == "" || json.Unmarshal([]byte(c.Wire.Data), &v) == nil
	return v, ok
}

// answer decodes the JSON of the first answer, unless that is a refusal.
func answer[T any](c *call) (v T, ok bool) {
	ok = c.answered != forever && c.code == 0 && json.Unmarshal([]byte(c.Wire.Answers[0].Data), &v) == nil
	return v, ok
}

// window is the time from the invocation until the call can no longer take effect.
func (c *call) window() Span { return span(c.Invoke, c.latest) }

// ops returns the operations of calls, for a violation. A call may be nil.
func ops(calls ...*call) (all []*history.Op) {
	for _, c := range calls {
		if c != nil {
			all = append(all, c.Op)
		}
	}
	return all
}

// decode makes a call of each operation that sent something.
func (m *model) decode() {
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Kind == history.Sent && op.Wire != nil {
			c := &call{Op: op, account: op.Wire.Account, answered: forever}
			c.decodeSubject()
			c.decodeAnswer()
			m.calls = append(m.calls, c)
			if c.api == apiPublish {
				m.published[op.Wire.Data] = append(m.published[op.Wire.Data], c)
			}
		}
	}
	slices.SortStableFunc(m.calls, byInvocation)
}

func byInvocation(a, b *call) int {
	return cmp.Compare(a.Invoke, b.Invoke)
}

func (c *call) decodeSubject() {
	named := history.ParseAPICall(c.Key)
	c.api, c.stream, c.consumer, c.rest = named.API, named.Stream, named.Consumer, named.Rest
	if c.api == apiCreate || c.api == apiUpdate {
		c.config = semantics.ParseConfig([]byte(c.Wire.Data))
	}
	if c.api == apiRestore {
		r, _ := request[streamInfo](c)
		c.config = semantics.ParseConfig(r.Config)
	}
}

func (c *call) decodeAnswer() {
	if len(c.Wire.Answers) == 0 {
		return
	}
	first := c.Wire.Answers[0]
	c.answered = cmp.Or(first.At, c.Complete)
	if status := number(serverStatus(first)); status >= 400 {
		c.code, c.reason = int(status), first.Get("Description")
		return
	}
	var body struct {
		pubAck
		Error *struct {
			Status int    `json:"code"`
			Code   int    `json:"err_code"`
			Reason string `json:"description"`
		} `json:"error"`
	}
	if first.Subject != "" || c.api == apiDirectGet || json.Unmarshal([]byte(first.Data), &body) != nil {
		return // a stored message, or the reply of a client
	}
	if body.Error != nil {
		c.code, c.reason = cmp.Or(body.Error.Code, body.Error.Status), body.Error.Reason
	}
	if c.api == apiPublish {
		c.ack, c.stream = body.pubAck, body.Stream
	}
}

// serverStatus returns the code of a status message from the server, or "" for any other message. An application may
// put a header named Status on its own messages, which come back as deliveries and as answers to direct gets.
func serverStatus(m history.Message) string {
	if _, _, _, delivered := parseAck(m.Reply); delivered || m.Get("Nats-Sequence") != "" {
		return ""
	}
	return m.Get("Status")
}

// findEffect decides whether and when a call took effect.
func (m *model) findEffect(c *call) {
	end := min(c.answered, max(c.Complete, c.Invoke))
	c.calm = !m.troubled(span(c.Invoke, end))
	c.effect, c.Span, c.latest = maybe, since(c.Invoke), m.settled(end)
	c.spread = c.latest
	switch {
	case c.Outcome == history.Failed && c.answered == forever, c.code != 0 && c.certainlyRefused(),
		c.ack.Duplicate && c.calm, c.invalid() && (c.code != 0 || c.answered == forever):
		c.effect, c.Span, c.latest = no, never, end
	case c.ack.Duplicate: // another leader may have stored it
	case c.api == apiRestore: // the snapshot follows
		c.latest = m.settled(end + semantics.Election)
		c.spread = c.latest
	case c.answered != forever && c.code == 0 && (c.api != apiPublish || c.ack.Seq != 0):
		c.effect, c.To, c.latest = yes, c.answered, c.answered
	case c.calm && c.answered == forever && c.Outcome != history.OK && c.Invoke < m.audit:
		c.latest = m.settled(end + semantics.Election) // something is slow that no event tells of
		c.spread = c.latest
	}
}

// Error codes of JetStream.
const (
	errUnavailable      = 10008
	errNoMessage        = 10037
	errTooLarge         = 10054
	errMsgDelete        = 10057
	errNameInUse        = 10058
	errNoStream         = 10059
	errWrongStream      = 10060
	errWrongLastID      = 10070
	errWrongLastSeq     = 10071
	errStore            = 10077
	errSealed           = 10109
	errPurge            = 10110
	errRollup           = 10111
	errDuplicateInWork  = 10158
	errWrongLastUnknown = 10164
	errInvalidTTL       = 10165
	errTTLDisabled      = 10166
)

// certainlyRefused reports whether a refusal proves that the call has no effect. Around an election
// two leaders may get a request, and the client takes the first answer. Some errors come after the
// commit, from one replica.
func (c *call) certainlyRefused() bool {
	const badRequest, invalidJSON, createFailed, deleteFailed, updateFailed = 10003, 10025, 10049, 10050, 10069
	const general, consumerCreateFailed, offline, consumerOffline, noResponders = 10051, 10012, 10118, 10119, 503
	switch c.code {
	case badRequest, invalidJSON, errWrongStream, errInvalidTTL, noResponders:
		return true
	case errUnavailable, createFailed, deleteFailed, updateFailed, general, consumerCreateFailed, offline, consumerOffline:
		return false
	}
	return c.calm
}

// number returns the value of a decimal number, or 0.
func number(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
