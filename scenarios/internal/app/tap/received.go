package tap

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// This file handles frames from the server to the application. All conn methods here require
// Tap.mu.
//
// The tap is a proxy between the user's application and the nodes, and a frame is one NATS protocol operation. The tap
// records deliveries, errors and the outcome of each publish in the history, from which the checkers later judge the
// run.

// handleServerFrame records a frame from the server, and may drop it.
func (c *conn) handleServerFrame(f *frame) {
	if c.cutByFault != "" {
		defer f.drop() // after a crash fault, the application's socket is still open
	}
	switch f.op {
	case "PONG": // the answer to the PING that follows CONNECT
		c.markLoggedIn()
	case "-ERR":
		x := c.newTraffic(history.AppError)
		x.By, x.Text = history.ByServer, clip(strings.Trim(f.rest, "'"))
		c.lastServerErr = x.Text
		c.record(x)
	case "MSG":
		c.handleMessage(f)
	}
}

// handleMessage handles a MSG. If publishes or JetStream API requests are waiting on its subject, it is the reply to
// the oldest of them. Otherwise it may be a delivery.
func (c *conn) handleMessage(f *frame) {
	waiting := c.pendingRequests[f.subject]
	isAPIReply := len(waiting) > 0 && waiting[0].Kind == history.AppRequest
	if f.status() == "" && !isAPIReply { // statuses and API replies do not show that the application is working
		c.activity.Received++
	}
	if len(waiting) == 0 {
		c.updateInbox(f)
		c.recordDelivery(f)
		return
	}
	c.pendingRequests[f.subject] = waiting[1:]
	if len(waiting) == 1 {
		delete(c.pendingRequests, f.subject)
	}
	if isAPIReply {
		c.handleAPIReply(waiting[0], f)
	} else {
		c.handlePublishReply(waiting[0], f)
	}
}

// recordDelivery records a message from a consumer or a core NATS subscription. Other inbox messages and
// status messages are not deliveries.
func (c *conn) recordDelivery(f *frame) {
	x := c.newTraffic(history.AppDeliver)
	ofConsumer := parseAckSubject(f.reply, &x)
	isAnswer := !ofConsumer && (isInbox(f.subject) || f.status() != "")
	closed := c.closedBy != ""
	historyFull := c.tap.entriesLeft < 0
	if isAnswer || historyFull {
		return
	}
	c.tap.describe(&x, f)
	if ofConsumer {
		c.handleDelivery(&x, f)
	}
	if closed {
		return
	}
	if !ofConsumer {
		x.Filter, x.Queue = clip(c.subs[f.sid].subject), clip(c.subs[f.sid].queue)
		if x.Reply { // a request, which the application has yet to answer
			c.unanswered[f.reply] = &x
		}
	}
	c.record(x)
}

// handlePublishReply records the outcome of the publish sent, to which f is the reply. A fault may drop a PubAck.
func (c *conn) handlePublishReply(sent *history.Traffic, f *frame) {
	var ack struct {
		jetstream.PubAck
		Error *jetstream.APIError `json:"error"`
	}
	if bytes.HasPrefix(f.payload, []byte(`{"stream":`)) || bytes.HasPrefix(f.payload, []byte(`{"error":`)) {
		_ = json.Unmarshal(f.payload, &ack) // a service's reply may only resemble a PubAck
	}
	sent.Done, sent.Outcome = c.tap.opts.Recorder.Now(), history.OK
	sent.Fault = c.cutByFault // if a fault has cut the connection, the application never sees this reply
	switch status := f.status(); {
	case strings.HasPrefix(status, "503"):
		sent.Outcome, sent.Text = history.Failed, "no responders"
	case status != "":
		sent.Outcome, sent.Text = history.Failed, clip(status)
	case ack.Error != nil && ack.Error.ErrorCode != 0:
		sent.Outcome, sent.Stream, sent.Text = history.Failed, clip(ack.Stream), clip(ack.Error.Description)
	case ack.Stream != "" && ack.Sequence > 0:
		sent.Stream, sent.Seq, sent.Duplicate = clip(ack.Stream), ack.Sequence, ack.Duplicate
		// Message faults need to know which subjects lead to a stream, and which streams are in use; see faults.go.
		c.tap.streamByFamily[familyOf(sent)] = sent.Stream
		c.lastUsed[streamOrConsumer{stream: sent.Stream}] = sent.Done
		if c.closedBy == "" && !sent.Duplicate { // otherwise the PubAck is lost anyway, or this publish stored nothing
			c.handlePublishAck(sent, f)
		}
	}
	c.tap.complete(sent)
}

// consumerState returns x with the consumer's name and state filled in.
func consumerState(x history.Traffic, info *jetstream.ConsumerInfo) history.Traffic {
	config := info.Config
	x.Stream, x.Consumer = info.Stream, info.Name
	x.State = &history.State{Subjects: config.FilterSubjects, Durable: config.Durable != "", Pending: info.NumPending}
	if len(config.FilterSubjects) == 0 {
		x.State.Subjects = []string{cmp.Or(config.FilterSubject, ">")}
	}
	if config.AckPolicy != jetstream.AckNonePolicy {
		x.State.AckWait = int64(config.AckWait)
	}
	return x
}
