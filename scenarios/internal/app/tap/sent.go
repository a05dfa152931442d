package tap

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file handles frames from the application to the server. All conn methods here require
// Tap.mu.

// handleClientFrame records a frame from the application, and may change or drop it.
func (c *conn) handleClientFrame(f *frame) {
	// Frames that were already buffered when a fault cut the connection must not get through.
	if c.fault != "" {
		f.drop()
		return
	}
	if c.resumes != nil && f.op != "SUB" && f.op != "UNSUB" {
		c.closeAbandoned()
	}
	switch f.op {
	case "CONNECT":
		var login struct{ Name, Lang string }
		_ = json.Unmarshal([]byte(f.rest), &login) // the server rejects invalid JSON
		c.client = clip(strings.TrimSpace(login.Name + " " + login.Lang))
		if c.user != nil {
			logInAs(*c.user, f)
		}
	case "SUB":
		c.subscribe(f.args())
	case "UNSUB":
		if args := f.args(); len(args) > 0 {
			c.recordSubscription(history.AppUnsubscribe, c.subs[args[0]])
			c.closeInbox(c.subs[args[0]].subject)
			delete(c.subs, args[0]) // an UNSUB with a message limit is treated as immediate
		}
	case "PUB":
		c.markLoggedIn() // not every client waits for a PONG
		c.handlePublish(f)
	}
}

// markLoggedIn records the connection as established, unless it already is, has ended, or got an
// -ERR.
func (c *conn) markLoggedIn() {
	if !c.loggedIn && c.endedBy == "" && c.lastServerErr == "" {
		c.loggedIn = true
		c.activity.Logins++
		x := c.newTraffic(history.AppConnect)
		x.Text = c.client
		c.record(x)
	}
}

// subscribe handles a SUB with the arguments "subject [queue] sid".
func (c *conn) subscribe(args []string) {
	if last := len(args) - 1; last > 0 {
		c.markLoggedIn()
		c.subs[args[last]] = subscription{args[0], strings.Join(args[1:last], " ")}
		c.openInbox(args[0])
		c.recordSubscription(history.AppSubscribe, c.subs[args[last]])
	}
}

func (c *conn) recordSubscription(kind history.TrafficKind, s subscription) {
	if s.subject != "" && !isInbox(s.subject) {
		x := c.newTraffic(kind)
		x.Subject, x.Queue = clip(s.subject), clip(s.queue)
		c.record(x)
	}
}

func isInbox(subject string) bool { return strings.HasPrefix(subject, "_INBOX") }

// handlePublish classifies a PUB as an ack, a JetStream API request, a reply to a delivered
// request, a flow control reply, or an application message.
func (c *conn) handlePublish(f *frame) {
	x := c.newTraffic(history.AppPublish)
	call, toAPI := apiCall(f.subject)
	if !toAPI {
		c.activity.Sent++
	}
	switch request := c.unanswered[f.subject]; {
	case parseAckSubject(f.subject, &x):
		x.Kind, x.Text = history.AppAck, history.Said(string(f.payload))
		c.handleAck(&x, f)
	case toAPI:
		c.handleAPIRequest(call, f)
	case request != nil:
		delete(c.unanswered, f.subject)
		x.Kind, x.Subject, x.Since = history.AppRespond, request.Subject, request.At
		c.record(x)
	case strings.HasPrefix(f.subject, "$JS.FC."): // flow control; not recorded
	default:
		c.publishMessage(&x, f)
	}
}

// publishMessage records an application message. If the message has a reply subject, recording is
// deferred until the reply arrives or [Tap.Flush] is called.
func (c *conn) publishMessage(x *history.Traffic, f *frame) {
	if !c.tap.reserve() {
		return
	}
	c.tap.describe(x, f)
	describeRetention(x, f)
	if !x.Reply {
		c.tap.complete(x)
		return
	}
	if c.dropsPublish(x) {
		x.Outcome, x.Done, x.Text = history.Failed, x.At, "it reached no server"
		f.drop()
	}
	if x.Fault == "" {
		c.pendingRequests[f.reply] = append(c.pendingRequests[f.reply], x)
	} else {
		c.tap.complete(x)
	}
}

// apiCall extracts the call, such as "STREAM.INFO.ORDERS", from a JetStream API subject in any
// domain. A KV write to another domain ("$JS.hub.API.$KV...") has the same prefix, but is not an
// API call.
func apiCall(subject string) (call string, ok bool) {
	_, call, ok = strings.Cut(subject, ".API.")
	return call, ok && strings.HasPrefix(strings.TrimPrefix(subject, "$"), "JS.") && !strings.HasPrefix(call, "$")
}

// handleAPIRequest records a JetStream API request. Stream and consumer requests other than pulls
// are tracked until their replies arrive, because the replies reveal configurations and confirm
// removals.
func (c *conn) handleAPIRequest(call string, f *frame) {
	x := c.newTraffic(history.AppRequest)
	x.Subject = clip(f.subject)
	consumer, pulls := strings.CutPrefix(clip(call), "CONSUMER.MSG.NEXT.")
	switch {
	case pulls:
		stream, name, _ := strings.Cut(consumer, ".")
		if c.expectPulled(lane{stream, name}, x.At, f) {
			x.Stream, x.Consumer = stream, name
		}
	case strings.HasPrefix(call, "CONSUMER.CREATE."):
		c.expectCreated(f)
	case strings.HasPrefix(call, "CONSUMER.PAUSE."):
		x.TTL = pauseLength(f)
	}
	if x.IsWork() {
		c.activity.Sent++
	}
	c.record(x)
	x.Change = parseRemoval(call, f.payload)
	describes := strings.HasPrefix(call, "CONSUMER.") || strings.HasPrefix(call, "STREAM.")
	if describes && !pulls && f.reply != "" && c.tap.capacity > 0 {
		c.pendingRequests[f.reply] = append(c.pendingRequests[f.reply], &x)
	} else {
		c.tap.complete(&x)
	}
}

// parseAckSubject reports whether subject is an ack subject, and if so copies the delivery's stream,
// consumer, delivery count and stream sequence to x. The format is:
//
//	$JS.ACK.[domain.account.]stream.consumer.count.seq.consumer-seq.time.pending
func parseAckSubject(subject string, x *history.Traffic) bool {
	const short, long = 7, 9
	rest, ok := strings.CutPrefix(subject, "$JS.ACK.")
	if !ok {
		return false
	}
	tokens := strings.Split(rest, ".")
	if len(tokens) >= long {
		tokens = tokens[long-short:]
	} else if len(tokens) != short {
		return false
	}
	x.Stream, x.Consumer = clip(tokens[0]), clip(tokens[1])
	x.Count, _ = strconv.ParseUint(tokens[2], 10, 64)
	x.Seq, _ = strconv.ParseUint(tokens[3], 10, 64)
	return true
}
