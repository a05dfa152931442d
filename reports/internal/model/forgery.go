package model

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file supplies the checker's self-tests. A forgery is a change to a passing history that breaks one rule, so a
// model that still passes the history has stopped checking that rule.
//
// Most forgeries add a wrong response at the time of a recorded one, instead of replacing it. The recorded responses
// then keep their meaning, and no other rule is broken as a side effect. A forgery is offered only for a stream that
// uses the feature in question, because each self-test runs the model again.

// A ForgeryKind is one way to corrupt a history.
type ForgeryKind struct {
	Name  string
	Rule  *Rule  // the rule that it breaks
	Needs string // what a history must have for it
	did   string // what it does, with %s for the name of the stream
}

var (
	refuseFitting = &ForgeryKind{"refuse-fitting-message", wrongRefusal, "a stream with max_msg_size",
		"made %s refuse a message with a header as too large"}
	refuseBatch = &ForgeryKind{"refuse-valid-batch", wrongRefusal, "an idle stream that allows atomic batches",
		"made %s refuse a valid batch"}
	changeStream = &ForgeryKind{"change-updated-stream", configLost, "a stream whose update was confirmed",
		"changed a setting of %s after its update"}
	changeConsumer = &ForgeryKind{"change-updated-consumer", consumerChanged, "a consumer whose update was confirmed",
		"changed a setting of a consumer of %s after its update"}
	loseConsumer = &ForgeryKind{"lose-updated-consumer", consumerLost, "a consumer that must exist after its update",
		"removed a consumer of %s after its update"}
	dropAdvisory = &ForgeryKind{"drop-advisory", advisoryMissing, "a message that reached max_deliver without a fault",
		"removed the advisory for a message of %s that reached max_deliver"}
	deliverTooOld = &ForgeryKind{"deliver-too-old", notSelected, "a stream with a consumer that has a start time",
		"delivered a message of %s from before a consumer's start time"}
	loseMemory = &ForgeryKind{"lose-memory", ackedMissing, "a memory stream with an acknowledged message",
		"killed the nodes of %s, and removed a message"}
)

// ForgeryKinds returns the kinds of forgeries that the model must reject with the given options.
func ForgeryKinds(o Options) []*ForgeryKind {
	kinds := []*ForgeryKind{refuseFitting, refuseBatch, changeStream, changeConsumer, loseConsumer, dropAdvisory,
		deliverTooOld}
	if o.NoLoss {
		kinds = append(kinds, loseMemory)
	}
	return kinds
}

// A Forgery is one corruption of the history that was checked.
type Forgery struct {
	Kind *ForgeryKind
	Note string // describes the change

	add    []history.Op
	remove []*history.Op
	events []history.Event
}

// Apply corrupts h. It replaces the slices of h, and does not modify their elements.
func (f Forgery) Apply(h *history.History) {
	h.Ops = slices.DeleteFunc(slices.Clone(h.Ops), func(op history.Op) bool {
		return slices.ContainsFunc(f.remove, func(removed *history.Op) bool { return removed.ID == op.ID })
	})
	var lastID int64
	for i := range h.Ops {
		lastID = max(lastID, h.Ops[i].ID)
	}
	for _, op := range f.add {
		lastID++
		op.ID = lastID
		h.Ops = append(h.Ops, op)
	}
	h.Events = slices.Concat(h.Events, f.events)
	slices.SortStableFunc(h.Events, func(a, b history.Event) int { return cmp.Compare(a.At, b.At) })
}

func (s *stream) offerForgery(f Forgery) {
	if s.inScope(s.name) {
		f.Note = fmt.Sprintf(f.Kind.did, s.name)
		s.report.Forgeries = append(s.report.Forgeries, f)
	}
}

// forgedOp returns a request with one response, at the times of the recorded operation like.
func forgedOp(like *history.Op, subject string, request, response history.Message) history.Op {
	op := *like
	response.At = like.Wire.Answers[0].At
	op.Key = subject
	op.Wire = &history.Wire{Account: like.Wire.Account, Message: request, Answers: []history.Message{response}}
	return op
}

// forgedError returns a response of the stream with an error code.
func (s *stream) forgedError(code int) history.Message {
	return history.Message{Data: fmt.Sprintf(`{"stream":%q,"error":{"err_code":%d,"description":"forged"}}`, s.name, code)}
}

// withForgedSetting returns a copy of an info request whose response has another value for one setting.
func withForgedSetting(info *call, name, value string) history.Op {
	var response, config map[string]json.RawMessage
	// The callers have decoded this response and its configuration, so none of these steps can fail.
	_ = json.Unmarshal([]byte(info.Wire.Answers[0].Data), &response)
	_ = json.Unmarshal(response["config"], &config)
	config[name] = json.RawMessage(value)
	response["config"], _ = json.Marshal(config)
	data, _ := json.Marshal(response)
	return forgedOp(info.Op, info.Key, info.Wire.Message, history.Message{Data: string(data)})
}

// reportForgeries adds the stream's forgeries to the report, except those of [consumer.checkAdvisories]. All of them
// are placed in the audit, when no fault can excuse a wrong response.
func (s *stream) reportForgeries() {
	if s.mayHaveUnknownPast || !s.inScope(s.name) {
		return
	}
	for _, r := range slices.Backward(s.reads) {
		if r.state != nil && r.upToDate && r.Invoke >= s.auditStart {
			s.forgeAtInfo(r.call)
			break
		}
	}
	for _, c := range s.consumers {
		c.forgeAfterUpdate()
	}
	// A new consumer or a restart would affect when acks remove messages.
	if s.configs.ever(wholeRun, (*streamConfig).RemovesOnAck) {
		return
	}
	for _, e := range s.entries {
		ids := s.determinedGets(e)
		for _, x := range e.observations {
			if slices.Contains(ids, x.op.ID) && x.during.From >= s.auditStart && !x.noHeaders {
				s.forgeOldDelivery(e, x)
				s.forgeMemoryLoss(x)
				return
			}
		}
	}
}

// forgeAtInfo offers the forgeries that take their time from a stream info.
func (s *stream) forgeAtInfo(info *call) {
	always := func(pred func(*streamConfig) bool) bool { return s.configs.always(info.window(), pred) }
	refuse := func(kind *ForgeryKind, code int, header map[string][]string) {
		op := forgedOp(info.Op, "forged", history.Message{Header: header}, s.forgedError(code))
		s.offerForgery(Forgery{Kind: kind, add: []history.Op{op}})
	}
	header := map[string][]string{"F": {"1"}}
	if always(func(x *streamConfig) bool { return x.MaxMsgSize >= int64(headerBytes(header)) }) {
		refuse(refuseFitting, errTooLarge, header)
	}
	// The info request expects no sequence, so it stands for any publish without a condition.
	idle := s.noConcurrentPublish(info) && !s.expectedSeqMayDiffer(info)
	if idle && always(func(x *streamConfig) bool { return x.AllowAtomic }) {
		refuse(refuseBatch, errWrongLastSeq,
			map[string][]string{"Nats-Batch-Id": {"forged"}, "Nats-Batch-Sequence": {"1"}, "Nats-Batch-Commit": {"1"}})
	}
	updated := slices.ContainsFunc(s.calls, func(c *call) bool { return c.api == apiUpdate && c.tookEffect == yes })
	response, _ := decodeResponse[streamInfo](info)
	hasConfig := semantics.ParseConfig(response.Config) != nil
	if updated && hasConfig && always(func(x *streamConfig) bool { return !s.isRequested(x) }) {
		s.offerForgery(Forgery{Kind: changeStream, add: []history.Op{withForgedSetting(info, "compression", `"forged"`)}})
	}
}

// forgeAfterUpdate offers the forgeries that undo a confirmed update of the consumer.
func (c *consumer) forgeAfterUpdate() {
	info, answered := c.lastAuditInfo()
	confirmed := func(v version[consumerConfig]) bool { return v.setBy.tookEffect == yes }
	updated := slices.ContainsFunc(c.configs[1:], confirmed)
	if !answered || !updated || c.ambiguous || !info.inStablePeriod {
		return
	}
	changed := withForgedSetting(info.call, "sample_freq", `"forged"`)
	c.stream.offerForgery(Forgery{Kind: changeConsumer, add: []history.Op{changed}})
	if c.proofOfExistence(c.withReplicaLag(info.applied)) != nil {
		missing := forgedOp(info.Op, info.Key, history.Message{}, c.stream.forgedError(errNoConsumer))
		c.stream.offerForgery(Forgery{Kind: loseConsumer, add: []history.Op{missing}})
	}
}

// forgeOldDelivery offers a new consumer that delivers e although it starts just after e's timestamp. get is a read
// that had to find e.
func (s *stream) forgeOldDelivery(e *entry, get observation) {
	startsAtTime := func(c *consumer) bool { return c.configs[0].value.DeliverPolicy == semantics.DeliverByTime }
	lagged := s.withReplicaLag(get.during)
	certain := e.stored.Before(lagged) && !s.unstable(lagged) && !s.hadWrongClock() && e.Get("Nats-Msg-Size") == ""
	if !certain || !slices.ContainsFunc(s.consumers, startsAtTime) {
		return
	}
	// The consumer expires at once, so no recorded list of consumers has to name it.
	config := fmt.Sprintf(`{"config":{"deliver_policy":%q,"opt_start_time":%q,"inactive_threshold":1}}`,
		semantics.DeliverByTime, time.Unix(0, e.timestamp+1).UTC().Format(time.RFC3339Nano))
	delivered := get.Message
	delivered.Reply = fmt.Sprintf("$JS.ACK.%s.forged.1.%d.1.%d.0", s.name, e.seq, e.timestamp)
	subject := func(api string) string { return "$JS.API." + api + "." + s.name + ".forged" }
	s.offerForgery(Forgery{Kind: deliverTooOld, add: []history.Op{
		forgedOp(get.op, subject(apiConsumerCreate), history.Message{Data: config}, history.Message{Data: "{}"}),
		forgedOp(get.op, subject(apiPull), history.Message{}, delivered),
	}})
}

// forgeMemoryLoss offers a kill of a memory stream's nodes just before the audit, after which a get misses its message.
func (s *stream) forgeMemoryLoss(get observation) {
	if !s.NoLoss || s.configs.at(forever).Storage != "memory" {
		return
	}
	holders, _ := s.placement(s.calls)
	kill := history.Event{At: s.auditStart - 1, Kind: "fault", Name: "kill[forged]#0", Stage: history.StageHealed,
		Nodes: append(holders, get.op.Node)}
	missing := forgedOp(get.op, get.op.Key, get.op.Wire.Message, s.forgedError(errNoMessage))
	s.offerForgery(Forgery{Kind: loseMemory, add: []history.Op{missing}, events: []history.Event{kill}})
}
