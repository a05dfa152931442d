package tap

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file handles frames from the application to the server. All conn methods here require
// Tap.mu.
//
// The tap is a proxy between the user's application and the nodes. It records each frame (one NATS protocol operation)
// in the history, from which the checkers later judge the run. It also injects faults by dropping frames.

// handleClientFrame records a frame from the application, and may change or drop it.
func (c *conn) handleClientFrame(f *frame) {
	// Frames that were already buffered when a fault cut the connection must not get through.
	if c.cutByFault != "" {
		f.drop()
		return
	}
	// A client that has reconnected first renews its subscriptions. Any other frame shows that it has finished, so the
	// subscriptions that it has not renewed are recorded as ended.
	if c.previousConn != nil && f.op != "SUB" && f.op != "UNSUB" {
		c.closeAbandoned()
	}
	switch f.op {
	case "CONNECT":
		var login struct{ Name, Lang string }
		_ = json.Unmarshal([]byte(f.rest), &login) // the server rejects invalid JSON
		c.clientName = clip(strings.TrimSpace(login.Name + " " + login.Lang))
		if c.user != nil { // the user that its TLS client certificate maps to
			logInAs(*c.user, f)
		}
	case "SUB":
		c.subscribe(f.args())
	case "UNSUB":
		if args := f.args(); len(args) > 0 {
			c.recordSubscription(history.AppUnsubscribe, c.subs[args[0]])
			c.closeInbox(c.subs[args[0]].subject) // may record that the application stopped reading a consumer
			delete(c.subs, args[0])               // an UNSUB with a message limit is treated as immediate
		}
	case "PUB": // includes HPUB
		c.markLoggedIn() // not every client waits for a PONG
		c.handlePublish(f)
	}
}

// markLoggedIn records the connection as established, unless it already is, has ended, or got an
// -ERR.
func (c *conn) markLoggedIn() {
	if !c.loggedIn && c.closedBy == "" && c.lastServerErr == "" {
		c.loggedIn = true
		c.activity.Logins++
		entry := c.newTraffic(history.AppConnect)
		entry.Text = c.clientName
		c.record(entry)
	}
}

// subscribe handles a SUB with the arguments "subject [queue] sid".
func (c *conn) subscribe(args []string) {
	if last := len(args) - 1; last > 0 {
		c.markLoggedIn()
		c.subs[args[last]] = subscription{subject: args[0], queue: strings.Join(args[1:last], " ")}
		c.openInbox(args[0]) // sets c.previousConn if the subject shows that the client has reconnected
		c.recordSubscription(history.AppSubscribe, c.subs[args[last]])
	}
}

func (c *conn) recordSubscription(kind history.TrafficKind, s subscription) {
	if s.subject != "" && !isInbox(s.subject) {
		entry := c.newTraffic(kind)
		entry.Subject, entry.Queue = clip(s.subject), clip(s.queue)
		c.record(entry)
	}
}

func isInbox(subject string) bool { return strings.HasPrefix(subject, "_INBOX") }

// handlePublish classifies a PUB as an ack, a JetStream API request, a reply to a delivered
// request, a flow control reply, or an application message.
func (c *conn) handlePublish(f *frame) {
	entry := c.newTraffic(history.AppPublish)
	call, toAPI := apiCall(f.subject)
	if !toAPI {
		c.activity.Sent++
	}
	// c.unanswered has the requests that were delivered to the application, by reply subject.
	switch request := c.unanswered[f.subject]; {
	case parseAckSubject(f.subject, &entry):
		entry.Kind, entry.Text = history.AppAck, history.Said(string(f.payload)) // Text is the kind of ack
		c.handleAck(&entry, f)
	case toAPI:
		c.handleAPIRequest(call, f)
	case request != nil:
		delete(c.unanswered, f.subject)
		entry.Kind, entry.Subject, entry.Since = history.AppRespond, request.Subject, request.At
		c.record(entry)
	case strings.HasPrefix(f.subject, "$JS.FC."): // flow control; not recorded
	default:
		c.publishMessage(&entry, f)
	}
}

// publishMessage records an application message. If the message has a reply subject, recording is
// deferred until the reply arrives or [Tap.Flush] is called.
func (c *conn) publishMessage(entry *history.Traffic, f *frame) {
	if !c.tap.reserveEntry() { // the history is full
		return
	}
	c.tap.describe(entry, f)
	describeRetention(entry, f)
	if c.addToBatch(entry, f) {
		return
	}
	if !entry.Reply {
		// No reply will come, so record the message now.
		c.tap.complete(entry)
		return
	}
	if c.dropsPublish(entry) {
		entry.Outcome, entry.Done, entry.Text = history.Failed, entry.At, "it reached no server"
		f.drop()
		c.tap.complete(entry)
		return
	}
	c.pendingRequests[f.reply] = append(c.pendingRequests[f.reply], entry)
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
	entry := c.newTraffic(history.AppRequest)
	entry.Subject = clip(f.subject)
	consumer, pulls := strings.CutPrefix(clip(call), "CONSUMER.MSG.NEXT.")
	switch {
	case pulls:
		stream, name, _ := strings.Cut(consumer, ".")
		if c.trackPull(streamOrConsumer{stream: stream, consumer: name}, entry.At, f) {
			entry.Stream, entry.Consumer = stream, name
		}
	case strings.HasPrefix(call, "CONSUMER.CREATE."):
		c.trackConsumerCreate(f)
	case strings.HasPrefix(call, "CONSUMER.PAUSE."):
		entry.TTL = pauseLength(f) // for this request, TTL holds the length of the pause
	}
	if entry.IsWork() { // such as a message get, but not a pull or stream management
		c.activity.Sent++
	}
	c.record(entry)
	entry.Change = parseRemoval(call, f.payload) // nil unless the call purges or deletes something
	aboutStreamOrConsumer := strings.HasPrefix(call, "CONSUMER.") || strings.HasPrefix(call, "STREAM.")
	historyHasRoom := c.tap.entriesLeft > 0
	if aboutStreamOrConsumer && !pulls && f.reply != "" && historyHasRoom {
		c.pendingRequests[f.reply] = append(c.pendingRequests[f.reply], &entry)
	} else {
		c.tap.complete(&entry) // if it is a purge or deletion, records it as unconfirmed
	}
}

// pauseLength returns for how long a request pauses a consumer. It is 0 for a request that resumes the consumer.
func pauseLength(f *frame) int64 {
	var request struct {
		Until time.Time `json:"pause_until"`
	}
	_ = json.Unmarshal(f.payload, &request) // an empty request resumes
	// The upper bound leaves room to add the result to a timestamp without overflow.
	return min(max(int64(time.Until(request.Until)), 0), math.MaxInt64/2)
}

// parseAckSubject reports whether subject is an ack subject, and if so copies the delivery's stream,
// consumer, delivery count and stream sequence to entry. The format is:
//
//	$JS.ACK.[domain.account.]stream.consumer.count.seq.consumer-seq.time.pending
func parseAckSubject(subject string, entry *history.Traffic) bool {
	const short, long = 7, 9 // tokens after the prefix, without and with domain and account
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
	entry.Stream, entry.Consumer = clip(tokens[0]), clip(tokens[1])
	entry.Count, _ = strconv.ParseUint(tokens[2], 10, 64)
	entry.Seq, _ = strconv.ParseUint(tokens[3], 10, 64)
	return true
}
