package tap

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// sent looks at a frame from the application, and may change it. The lock is held.
func (c *conn) sent(f *frame) {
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
		_ = json.Unmarshal([]byte(f.rest), &login) // the server judges it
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
			delete(c.subs, args[0]) // also with a count: it is not meant to last
		}
	case "PUB":
		c.logIn() // not every client waits for a PONG
		c.publish(f)
	}
}

func (c *conn) logIn() {
	if !c.loggedIn && c.endedBy == "" && c.refusal == "" {
		c.loggedIn = true
		c.activity.Logins++
		x := c.traffic(history.AppConnect)
		x.Text = c.client
		c.record(x)
	}
}

// subscribe takes "subject [queue] sid".
func (c *conn) subscribe(args []string) {
	if last := len(args) - 1; last > 0 {
		c.logIn()
		c.subs[args[last]] = subscription{args[0], strings.Join(args[1:last], " ")}
		c.openInbox(args[0])
		c.recordSubscription(history.AppSubscribe, c.subs[args[last]])
	}
}

func (c *conn) recordSubscription(kind history.TrafficKind, s subscription) {
	if s.subject != "" && !isInbox(s.subject) {
		x := c.traffic(kind)
		x.Subject, x.Queue = clip(s.subject), clip(s.queue)
		c.record(x)
	}
}

func isInbox(subject string) bool { return strings.HasPrefix(subject, "_INBOX") }

func (c *conn) publish(f *frame) {
	x := c.traffic(history.AppPublish)
	call, toAPI := apiCall(f.subject)
	if !toAPI {
		c.activity.Sent++
	}
	switch request := c.owed[f.subject]; {
	case readAckSubject(f.subject, &x):
		x.Kind, x.Text = history.AppAck, history.Said(string(f.payload))
		c.strikeAck(&x, f)
	case toAPI:
		c.request(call, f)
	case request != nil:
		delete(c.owed, f.subject)
		x.Kind, x.Subject, x.Since = history.AppRespond, request.Subject, request.At
		c.record(x)
	case strings.HasPrefix(f.subject, "$JS.FC."): // flow control is no message of the application
	default:
		c.publishMessage(&x, f)
	}
}

// publishMessage records a message of the application, and waits for its answer if it asks for one.
func (c *conn) publishMessage(x *history.Traffic, f *frame) {
	if !c.tap.reserve() {
		return
	}
	c.tap.describe(x, f)
	describeLife(x, f)
	if !x.Reply {
		c.tap.complete(x)
		return
	}
	if c.dropsPublish(x) {
		x.Outcome, x.Done, x.Text = history.Failed, x.At, "it reached no server"
		f.drop()
	}
	if x.Fault == "" {
		c.awaited[f.reply] = append(c.awaited[f.reply], x)
	} else {
		c.tap.complete(x)
	}
}

// apiCall returns such as "STREAM.INFO.ORDERS" for a request to JetStream, in any domain. Writes to
// a bucket in another domain have such a subject too, and are none.
func apiCall(subject string) (call string, ok bool) {
	_, call, ok = strings.Cut(subject, ".API.")
	return call, ok && strings.HasPrefix(strings.TrimPrefix(subject, "$"), "JS.") && !strings.HasPrefix(call, "$")
}

func (c *conn) request(call string, f *frame) {
	x := c.traffic(history.AppRequest)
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
	x.Change = removal(call, f.payload)
	describes := strings.HasPrefix(call, "CONSUMER.") || strings.HasPrefix(call, "STREAM.")
	if describes && !pulls && f.reply != "" && c.tap.room > 0 {
		c.awaited[f.reply] = append(c.awaited[f.reply], &x)
	} else {
		c.tap.complete(&x)
	}
}

// readAckSubject fills in the delivery that a subject stands for:
//
//	$JS.ACK.[domain.account.]stream.consumer.count.seq.consumer-seq.time.pending
func readAckSubject(subject string, x *history.Traffic) bool {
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
