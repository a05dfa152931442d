package tap

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file recognizes when an application stops a consumer.
//
// The checkers must know of a stop, or they would fail the run because the consumer's deliveries have ended. NATS has
// no request for it: Stop, Drain and Unsubscribe only end the subscription to which the consumer delivers. Client
// libraries also unsubscribe after every Fetch, which is no stop. The tap, a proxy between the user's application and
// the nodes, tells the two apart by the pulls that the subscription has served:
//
//	SUB, pull of 10, 10 messages, UNSUB   a completed Fetch; nothing is recorded
//	SUB, pull of 10, 3 messages, UNSUB    a stop, unless the pull has expired or a status has ended it
//	SUB, pull, pull, UNSUB                a stop
//	SUB, pull, reconnect without the SUB  a stop, unless the consumer is known to be read with Fetch
//
// The last case arises because a disconnected client sends no UNSUB. To detect it, inboxes belong to the application
// instance rather than to one connection. A stop is recorded as AppUnsubscribe. Times and durations are nanoseconds, on
// the history's clock.

// errorReactionWindow is how soon after an error an unsubscribe is taken as the reaction to that error.
const errorReactionWindow = int64(100 * time.Millisecond)

// An inbox tracks one subscription subject, and the consumer that delivers to it, if any.
type inbox struct {
	source    streamOrConsumer // the consumer; see hasConsumer
	conn      *conn            // the connection that subscribed most recently
	abandoned bool             // the client reconnected without it

	longLived bool  // it serves a push consumer, or more than one pull
	remaining int   // messages that the pulls may still deliver
	expiresAt int64 // when the last pull expires

	heartbeat int64 // the interval that the last pull asked for; 0 for none
	heardAt   int64 // time of the last pull, delivery or status
	errorAt   int64 // time of the last status that clients report as an error
	deleted   bool  // a status said that the consumer is deleted
}

func (box *inbox) hasConsumer() bool { return box.source.stream != "" }

// trackPushConsumer notes that a push consumer delivers to subject.
func (c *conn) trackPushConsumer(subject string, source streamOrConsumer) {
	if subject == "" {
		return
	}
	if c.inboxes[subject] == nil {
		c.inboxes[subject] = &inbox{}
	}
	box := c.inboxes[subject]
	box.source = source
	box.longLived = true
}

// trackConsumerCreate notes the deliver subject of a request to create a consumer. The application may unsubscribe
// before the answer comes.
func (c *conn) trackConsumerCreate(f *frame) {
	var request struct {
		Stream string `json:"stream_name"`
		Config struct {
			Name           string `json:"name"`
			DeliverSubject string `json:"deliver_subject"`
		}
	}
	if json.Unmarshal(f.payload, &request) == nil && request.Config.Name != "" {
		c.trackPushConsumer(request.Config.DeliverSubject,
			streamOrConsumer{stream: clip(request.Stream), consumer: clip(request.Config.Name)})
	}
}

// trackPull adds a pull to its inbox. It reports false for a pull that the client buffered while it was
// disconnected, and whose subscription it ended since.
func (c *conn) trackPull(source streamOrConsumer, at int64, f *frame) bool {
	var request struct {
		Batch     int
		Expires   int64
		Heartbeat int64 `json:"idle_heartbeat"`
	}
	_ = json.Unmarshal(f.payload, &request) // the server rejects invalid JSON
	box, wildcard := c.inboxes[f.reply], false
	if box == nil { // the older pull API gives each Fetch a reply subject below one subscription
		box, wildcard = c.inboxes[f.reply[:strings.LastIndexByte(f.reply, '.')+1]+"*"], true
	}
	if box == nil { // an unknown subscription, which is not known to have ended
		return true
	}
	servedEarlierPull := box.hasConsumer()
	box.longLived = wildcard || servedEarlierPull
	box.source = source
	box.remaining += request.Batch
	box.expiresAt = at + request.Expires
	box.heartbeat = request.Heartbeat
	box.heardAt = at
	return !box.abandoned
}

// updateInbox updates the inbox for a delivery or a status. Any status other than 100 (a heartbeat
// or flow control) ends the outstanding pulls.
func (c *conn) updateInbox(f *frame) {
	box, status := c.inboxes[c.subs[f.sid].subject], f.status()
	if box == nil {
		return
	}
	box.heardAt = c.tap.opts.Recorder.Now()
	switch {
	case status == "":
		box.remaining--
	case !strings.HasPrefix(status, "100"):
		box.remaining = 0
	}
	switch status {
	case "409 Consumer Deleted":
		box.deleted = true
	case "503", "409 Leadership Change", "409 Server Shutdown":
		box.errorAt = box.heardAt
	}
}

// reportedError reports whether the client has just got an error from the consumer. Clients report a missed
// heartbeat after two intervals.
func (box *inbox) reportedError(now int64) bool {
	justAfter := func(t int64) bool { return t <= now && now-t <= errorReactionWindow }
	missedHeartbeat := box.heartbeat > 0 && justAfter(box.heardAt+2*box.heartbeat)
	gotErrorStatus := box.errorAt > 0 && justAfter(box.errorAt)
	return box.deleted || missedHeartbeat || gotErrorStatus
}

// openInbox handles a subscribe. If it shows that a client has reconnected, it sets c.previousConn to the client's
// previous connection, for closeAbandoned.
func (c *conn) openInbox(subject string) {
	box := c.inboxes[subject]
	if box == nil || box.abandoned {
		box = &inbox{}
		c.inboxes[subject] = box
	}
	if box.conn != nil && box.conn != c && isInbox(subject) { // inbox subjects are random, so this is the same client
		c.previousConn = box.conn
	}
	box.conn = c
}

// closeInbox handles an unsubscribe. It records that the application stopped the consumer, unless
// the subscription served a single pull that has completed, as after a Fetch.
func (c *conn) closeInbox(subject string) {
	box, stop := c.inboxes[subject], c.newTraffic(history.AppUnsubscribe)
	delete(c.inboxes, subject)
	if box == nil || !box.hasConsumer() {
		return
	}
	pullIsOver := box.remaining <= 0 || stop.At >= box.expiresAt
	if pullIsOver && !box.longLived && !box.deleted {
		c.fetching[box.source] = true // remember for closeAbandoned that this consumer is read with Fetch
		return
	}
	stop.Stream, stop.Consumer = box.source.stream, box.source.consumer
	if box.reportedError(stop.At) {
		stop.Outcome = history.Failed // the stop was a reaction to an error
	}
	c.record(stop)
}

// closeAbandoned records the end of the subscriptions that a client did not renew when it reconnected. Clients renew
// all subscriptions in a row, so the caller waits for the first other frame.
func (c *conn) closeAbandoned() {
	previous, renewed := c.previousConn, slices.Collect(maps.Values(c.subs))
	c.previousConn = nil
	for _, sid := range slices.Sorted(maps.Keys(previous.subs)) {
		sub := previous.subs[sid]
		if slices.Contains(renewed, sub) {
			continue
		}
		c.recordSubscription(history.AppUnsubscribe, sub)
		box := c.inboxes[sub.subject]
		if box == nil || box.conn != previous {
			continue
		}
		isFetch := !box.longLived && c.fetching[box.source] // a Fetch ends by itself during an outage
		if !box.hasConsumer() || isFetch {
			delete(c.inboxes, sub.subject)
			continue
		}
		box.abandoned = true
		stop := c.newTraffic(history.AppUnsubscribe)
		stop.Stream, stop.Consumer = box.source.stream, box.source.consumer
		c.record(stop)
	}
	clear(previous.subs)
}
