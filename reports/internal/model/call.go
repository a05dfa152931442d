package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file turns the history's operations into calls, and decides whether and when each call took
// effect.
//
// A call that succeeded took effect between its invocation and its response. A call that timed out
// may or may not have taken effect, possibly after the client gave up. An error proves that nothing
// happened only if it came from the sole leader, or if its code does not depend on who answered;
// see [call.certainlyRefused].
//
// Times are nanoseconds, and forever is later than the end of the run. An unstable period is the time around a fault
// or an election, in which a deposed leader may respond.

// Values of call.api. For the JetStream API, the value is the request subject without the prefix
// and without the stream and consumer names.
const (
	apiPublish = "PUBLISH" // a message to any subject outside $JS
	apiAck     = "ACK"

	apiAccount     = "INFO"
	apiCreate      = "STREAM.CREATE"
	apiUpdate      = "STREAM.UPDATE"
	apiDelete      = "STREAM.DELETE"
	apiSnapshot    = "STREAM.SNAPSHOT"
	apiRestore     = "STREAM.RESTORE"
	apiRestoreDone = "SNAPSHOT.RESTORE" // ends a snapshot upload; answered like STREAM.CREATE
	apiInfo        = "STREAM.INFO"
	apiNames       = "STREAM.NAMES"
	apiList        = "STREAM.LIST"
	apiPurge       = "STREAM.PURGE"
	apiMsgGet      = "STREAM.MSG.GET"
	apiMsgDelete   = "STREAM.MSG.DELETE"
	apiDirectGet   = "DIRECT.GET"

	apiPeerRemove = "STREAM.PEER.REMOVE"
)

// A certainty is a three-valued answer, for example to whether a call took effect.
type certainty uint8

const (
	maybe certainty = iota
	yes
	no
)

// A call is one request or publish, together with its responses.
type call struct {
	*history.Op // Invoke and Complete are when the client sent it and stopped waiting; Wire has the raw messages

	account          string
	api              string // "STREAM.PURGE", "CONSUMER.MSG.NEXT", apiPublish, apiAck
	stream, consumer string // names in the subject; for a publish, the stream that responded
	subjectTail      string // the subject's tokens after the names

	// For a call that was sent at 1s, and was answered or timed out at 2s:
	//
	//	tookEffect   applied         window()
	//	yes          [1s, 2s]        [1s, 2s]
	//	maybe        [1s, forever]   [1s, effectDeadline]
	//	no           never           [1s, 2s]
	tookEffect     certainty
	applied        Span   // when the call took effect
	errCode        int    // JetStream err_code, or a status of 400 or more; 0 if there was no error
	errText        string // description of the error
	answeredAt     int64  // arrival of the first response; forever if there was none
	effectDeadline int64  // the call cannot take effect after this time
	propagatedBy   int64  // by this time, all nodes know of the call's effect, if any
	inStablePeriod bool   // no unstable period overlaps the call, so there was only one leader

	config *streamConfig // configuration in a stream create, update or restore request
	ack    pubAck        // response to a publish
	// skipsPublishRules marks a publish that is exempt from the rules for plain publishes: a counter
	// increment, a schedule or its cancellation, or a batch message that is not part of an
	// acknowledged atomic batch.
	skipsPublishRules bool
}

// pubAck is JetStream's response to a publish.
type pubAck struct {
	Stream    string `json:"stream"`
	Seq       uint64 `json:"seq"`
	Duplicate bool   `json:"duplicate"`
	Value     string `json:"val"`
	Batch     string `json:"batch"`
	Count     uint64 `json:"count"`
}

// decodeRequest decodes the call's JSON request. An empty request yields the zero value.
func decodeRequest[T any](c *call) (v T, ok bool) {
	ok = c.Wire.Data == "" || json.Unmarshal([]byte(c.Wire.Data), &v) == nil
	return v, ok
}

// decodeResponse decodes the call's first response as JSON. ok is false if there was no response,
// or if it is an error or cannot be decoded.
func decodeResponse[T any](c *call) (v T, ok bool) {
	ok = c.answeredAt != forever && c.errCode == 0 && json.Unmarshal([]byte(c.Wire.Answers[0].Data), &v) == nil
	return v, ok
}

// window returns the span from the call's invocation until it can no longer take effect.
func (c *call) window() Span { return span(c.Invoke, c.effectDeadline) }

// ops returns the operations of the non-nil calls, as evidence for a violation.
func ops(calls ...*call) (evidence []*history.Op) {
	for _, c := range calls {
		if c != nil {
			evidence = append(evidence, c.Op)
		}
	}
	return evidence
}

// decodeCalls creates a call for each operation that sent a message.
func (m *model) decodeCalls() {
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Kind == history.Sent && op.Wire != nil {
			c := &call{Op: op, account: op.Wire.Account, answeredAt: forever}
			c.decodeSubject()
			c.decodeOutcome()
			m.calls = append(m.calls, c)
			if c.api == apiPublish {
				m.publishesByPayload[op.Wire.Data] = append(m.publishesByPayload[op.Wire.Data], c)
			}
		}
	}
	slices.SortStableFunc(m.calls, byInvocation)
}

func byInvocation(a, b *call) int {
	return cmp.Compare(a.Invoke, b.Invoke)
}

// decodeSubject sets the fields that derive from the subject, and decodes the requested stream
// configuration, if any.
func (c *call) decodeSubject() {
	subject := c.Key
	parsed := history.ParseAPICall(subject)
	c.api = parsed.API
	c.stream = parsed.Stream
	c.consumer = parsed.Consumer
	c.subjectTail = parsed.Rest
	if c.api == apiCreate || c.api == apiUpdate {
		c.config = semantics.ParseConfig([]byte(c.Wire.Data))
	}
	if c.api == apiRestore {
		r, _ := decodeRequest[streamInfo](c)
		c.config = semantics.ParseConfig(r.Config)
	}
}

// decodeOutcome sets answeredAt, the error and the publish ack from the first response.
func (c *call) decodeOutcome() {
	if len(c.Wire.Answers) == 0 {
		return
	}
	first := c.Wire.Answers[0]
	c.answeredAt = cmp.Or(first.At, c.Complete)
	if status := parseUint(serverStatus(first)); status >= firstErrorStatus {
		c.errCode = int(status)
		c.errText = first.Get("Description")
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
		return // a stored message or another client's reply, not an API response
	}
	if body.Error != nil {
		c.errCode = cmp.Or(body.Error.Code, body.Error.Status)
		c.errText = body.Error.Reason
	}
	if c.api == apiPublish {
		c.ack = body.pubAck
		c.stream = body.Stream
	}
}

// serverStatus returns the code of a status message from the server, or "" for any other message.
// An application may put a header named Status on its own messages, which come back as deliveries
// and as responses to direct gets.
func serverStatus(m history.Message) string {
	if _, _, _, delivered := parseAckSubject(m.Reply); delivered || m.Get("Nats-Sequence") != "" {
		return ""
	}
	return m.Get("Status")
}

// findEffect decides whether and when a call took effect.
func (m *model) findEffect(c *call) {
	stoppedWaitingAt := max(c.Complete, c.Invoke) // Complete is 0 if the run ended first
	end := min(c.answeredAt, stoppedWaitingAt)
	c.inStablePeriod = !m.unstable(span(c.Invoke, end))
	c.tookEffect = maybe
	c.applied = since(c.Invoke)
	c.effectDeadline = m.propagationDeadline(end)
	c.propagatedBy = c.effectDeadline

	unanswered := c.answeredAt == forever
	failedInClient := c.Outcome == history.Failed && unanswered
	refused := c.errCode != 0 && c.certainlyRefused()
	deduplicated := c.ack.Duplicate && c.inStablePeriod
	invalid := c.hasInvalidConfig() && (c.errCode != 0 || unanswered)
	confirmed := !unanswered && c.errCode == 0 && (c.api != apiPublish || c.ack.Seq != 0)
	timedOut := unanswered && c.Outcome != history.OK
	switch {
	case failedInClient, refused, deduplicated, invalid:
		c.tookEffect = no
		c.applied = never
		c.effectDeadline = end
	case c.ack.Duplicate:
		// With two leaders, one may have reported a duplicate while the other stored the message.
	case c.api == apiRestore:
		// The response only starts the restore. The snapshot is uploaded afterwards.
		c.effectDeadline = m.propagationDeadline(end + semantics.Election)
		c.propagatedBy = c.effectDeadline
	case confirmed:
		c.tookEffect = yes
		c.applied.To = c.answeredAt
		c.effectDeadline = c.answeredAt
	case c.inStablePeriod && timedOut && c.Invoke < m.auditStart:
		// A timeout in a stable period means that something is slow for a reason that the history does not show.
		// Allow as much time as for an election. This does not apply in the audit, the last phase of a run, in which
		// the clients read everything back.
		c.effectDeadline = m.propagationDeadline(end + semantics.Election)
		c.propagatedBy = c.effectDeadline
	}
}

// JetStream error codes (err_code).
const (
	errBadRequest           = 10003
	errUnavailable          = 10008
	errConsumerCreateFailed = 10012
	errNoConsumer           = 10014
	errInvalidJSON          = 10025
	errNoMessage            = 10037
	errNoSequence           = 10043
	errCreateFailed         = 10049
	errDeleteFailed         = 10050
	errGeneral              = 10051
	errTooLarge             = 10054
	errMsgDelete            = 10057
	errNoStream             = 10059
	errWrongStream          = 10060
	errSequenceMismatch     = 10063
	errUpdateFailed         = 10069
	errWrongLastID          = 10070
	errWrongLastSeq         = 10071
	errStore                = 10077
	errSealed               = 10109
	errRollup               = 10111
	errStreamOffline        = 10118
	errConsumerOffline      = 10119
	errDuplicateInProcess   = 10158
	errWrongLastUnknown     = 10164
	errInvalidTTL           = 10165
	errTTLDisabled          = 10166
	errBatchDisabled        = 10174
	errBatchNoSequence      = 10175
	errBatchIncomplete      = 10176
	errBatchInvalidID       = 10179
	errBatchDuplicate       = 10201
)

// Codes of status messages. A status from firstErrorStatus on is an error, and is stored in
// call.errCode.
const (
	firstErrorStatus   = 400
	statusNotFound     = 404
	statusNoResponders = 503
)

// certainlyRefused reports whether the call's error proves that it had no effect.
//
// Around an election, two leaders may receive the same request, and the client sees only the first
// response. So most errors are proof only in a stable period. Some are never proof, because a
// single replica may send them after the request has been committed.
func (c *call) certainlyRefused() bool {
	switch c.errCode {
	case errBadRequest, errInvalidJSON, errWrongStream, errInvalidTTL, statusNoResponders:
		return true // any leader would have refused the request, or nobody received it
	case errUnavailable, errCreateFailed, errDeleteFailed, errUpdateFailed, errGeneral, errConsumerCreateFailed,
		errStreamOffline, errConsumerOffline:
		return false // a single replica may send these after the commit
	}
	return c.inStablePeriod
}

// parseUint parses a decimal number. It returns 0 if text is not a number.
func parseUint(text string) uint64 {
	n, _ := strconv.ParseUint(text, 10, 64)
	return n
}
