package tap

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// received looks at a frame from the server, and may drop it. The lock is held.
func (c *conn) received(f *frame) {
	switch f.op {
	case "PONG":
		c.logIn()
	case "-ERR":
		x := c.traffic(history.AppError)
		x.By, x.Text = history.ByServer, clip(strings.Trim(f.rest, "'"))
		c.refusal = x.Text
		c.record(x)
	case "MSG":
		waiting := c.awaited[f.subject]
		if f.status() == "" && (len(waiting) == 0 || waiting[0].Kind != history.AppRequest) {
			c.activity.Received++
		}
		if len(waiting) == 0 {
			c.arrived(f)
			c.deliver(f)
			return
		}
		if c.awaited[f.subject] = waiting[1:]; len(waiting) == 1 {
			delete(c.awaited, f.subject)
		}
		c.answer(waiting[0], f)
	}
}

func (c *conn) deliver(f *frame) {
	x := c.traffic(history.AppDeliver)
	ofConsumer := readAckSubject(f.reply, &x)
	isAnswer := !ofConsumer && (isInbox(f.subject) || f.status() != "")
	if c.endedBy != "" || isAnswer || c.tap.room < 0 {
		return
	}
	c.tap.describe(&x, f)
	if !ofConsumer {
		if x.Filter, x.Queue = clip(c.subs[f.sid].subject), clip(c.subs[f.sid].queue); x.Reply {
			c.owed[f.reply] = &x
		}
	}
	c.record(x)
}

// answer completes a request.
func (c *conn) answer(x *history.Traffic, f *frame) {
	if x.Kind == history.AppRequest {
		c.answerRequest(x, f)
		return
	}
	var ack struct {
		jetstream.PubAck
		Error *jetstream.APIError `json:"error"`
	}
	if bytes.HasPrefix(f.payload, []byte(`{"stream":`)) || bytes.HasPrefix(f.payload, []byte(`{"error":`)) {
		_ = json.Unmarshal(f.payload, &ack) // a service may answer anything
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
		c.tap.streams[x.Family()], c.used[lane{stream: x.Stream}] = x.Stream, x.Done
		if c.endedBy != "" || x.Duplicate {
			break
		}
		if c.strikePublish(DropPublishAck, x, x.Stream) {
			f.drop()
		}
	}
	c.tap.complete(x)
}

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
