package tap

import (
	"encoding/json"
	"math"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// inbox is a subject to which a consumer may still deliver. A program that unsubscribes from it stops reading. A
// library also unsubscribes after each Fetch, but that pull is used up or has expired by then.
type inbox struct {
	lane
	left  int   // messages
	until int64 // in the record
}

func (c *conn) expectPushes(subject string, from lane) {
	if subject != "" {
		c.inboxes[subject] = &inbox{lane: from, left: math.MaxInt, until: math.MaxInt64}
	}
}

// expectPulled adds a pull to its inbox, if that has a subscription of its own.
func (c *conn) expectPulled(pull *history.Traffic, f *frame) {
	var request struct {
		Batch   int
		Expires int64
	}
	_ = json.Unmarshal(f.payload, &request) // the server judges it
	if box := c.inboxes[f.reply]; box != nil {
		box.lane, box.left, box.until = lane{pull.Stream, pull.Consumer}, box.left+request.Batch, pull.At+request.Expires
	}
}

// arrived counts a delivery. Any status but a heartbeat ends the pulls.
func (c *conn) arrived(f *frame) {
	switch box := c.inboxes[c.subs[f.sid].subject]; {
	case box == nil:
	case f.status() == "":
		box.left--
	case !strings.HasPrefix(f.status(), "100"):
		box.left = 0
	}
}

func (c *conn) openInbox(subject string) {
	if c.inboxes[subject] == nil {
		c.inboxes[subject] = &inbox{}
	}
}

// closeInbox records the end of a subscription to which a consumer would have delivered more.
func (c *conn) closeInbox(subject string) {
	x := c.traffic(history.AppUnsubscribe)
	if box := c.inboxes[subject]; box != nil && box.left > 0 && x.At < box.until {
		x.Stream, x.Consumer = box.stream, box.consumer
		c.record(x)
	}
	delete(c.inboxes, subject)
}
