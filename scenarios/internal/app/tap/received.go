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

// handleServerFrame records a frame from the server, and may drop it.
func (c *conn) handleServerFrame(f *frame) {
	switch f.op {
	case "PONG":
		c.markLoggedIn()
	case "-ERR":
		x := c.newTraffic(history.AppError)
		x.By, x.Text = history.ByServer, clip(strings.Trim(f.rest, "'"))
		c.lastServerErr = x.Text
		c.record(x)
	case "MSG":
		waiting := c.pendingRequests[f.subject]
		if f.status() == "" && (len(waiting) == 0 || waiting[0].Kind != history.AppRequest) {
			c.activity.Received++
		}
		if len(waiting) == 0 {
			c.updateInbox(f)
			c.deliver(f)
			return
		}
		if c.pendingRequests[f.subject] = waiting[1:]; len(waiting) == 1 {
			delete(c.pendingRequests, f.subject)
		}
		c.handleReply(waiting[0], f)
	}
}

// deliver records a message from a consumer or a core NATS subscription. Other inbox messages and
// status messages are not deliveries.
func (c *conn) deliver(f *frame) {
	x := c.newTraffic(history.AppDeliver)
	ofConsumer := parseAckSubject(f.reply, &x)
	isAnswer := !ofConsumer && (isInbox(f.subject) || f.status() != "")
	if c.endedBy != "" || isAnswer || c.tap.capacity < 0 {
		return
	}
	c.tap.describe(&x, f)
	if !ofConsumer {
		if x.Filter, x.Queue = clip(c.subs[f.sid].subject), clip(c.subs[f.sid].queue); x.Reply {
			c.unanswered[f.reply] = &x
		}
	}
	c.record(x)
}

// handleReply handles f, the reply to the request or publish x. It records the publish's outcome,
// and drops a PubAck if drop-publish-ack is armed.
func (c *conn) handleReply(x *history.Traffic, f *frame) {
	if x.Kind == history.AppRequest {
		c.handleAPIReply(x, f)
		return
	}
	var ack struct {
		jetstream.PubAck
		Error *jetstream.APIError `json:"error"`
	}
	if bytes.HasPrefix(f.payload, []byte(`{"stream":`)) || bytes.HasPrefix(f.payload, []byte(`{"error":`)) {
		_ = json.Unmarshal(f.payload, &ack) // a service's reply may only resemble a PubAck
	}
	x.Done, x.Outcome, x.Fault = c.tap.opts.Recorder.Now(), history.OK, c.fault
	switch status := f.status(); {
	case strings.HasPrefix(status, "503"):
		x.Outcome, x.Text = history.Failed, "no responders"
	case status != "":
		x.Outcome, x.Text = history.Failed, clip(status)
	case ack.Error != nil && ack.Error.ErrorCode != 0:
		x.Outcome, x.Stream, x.Text = history.Failed, clip(ack.Stream), clip(ack.Error.Description)
	case ack.Stream != "" && ack.Sequence > 0:
		x.Stream, x.Seq, x.Duplicate = clip(ack.Stream), ack.Sequence, ack.Duplicate
		c.tap.streamByFamily[x.Family()] = x.Stream
		c.lastUsed[lane{stream: x.Stream}] = x.Done
		if c.endedBy != "" || x.Duplicate {
			break
		}
		if c.tryHitPublish(DropPublishAck, x, x.Stream) {
			f.drop()
		}
	}
	c.tap.complete(x)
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
