package tap

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Faults that wait for a message. Package faults defines them.
const (
	DropPublish    = "drop-publish"
	DropPublishAck = "drop-publish-ack"
	CutBeforeAck   = "cut-before-ack"
	DeliverTwice   = "deliver-twice"
	// KillAfterAck cuts the instance off behind an ack. The caller kills it, and calls [Instance.Restore].
	KillAfterAck = "kill-after-ack"
	// KillAtPublish does the same at a publish, which it drops.
	KillAtPublish = "kill-at-publish"
)

const (
	maxHits = 8
	inUse   = 30 * time.Second // after its last message, for a stream or a consumer
)

// lane is a stream that an application publishes to, or a consumer that it acknowledges.
type lane struct{ stream, consumer string }

// Hit is a message that a fault has struck.
type Hit struct {
	Instance *Instance
	At       int64  // in the record
	Text     string // what happened
}

type aim struct {
	fault string
	at    []*Instance
	left  map[lane]bool // in use, and not hit yet
	done  []lane
	hits  chan Hit
}

// Aim lets a fault strike one message of each stream or consumer that the instances use, or the first
// one if they use none yet. The channel is closed after the last hit, or when ctx ends.
func (t *Tap) Aim(ctx context.Context, fault string, at ...*Instance) <-chan Hit {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := &aim{fault: fault, at: at, left: t.lanes(fault, at, inUse), hits: make(chan Hit, maxHits)}
	t.aims = append(t.aims, a)
	context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.disarm(a)
	})
	return a.hits
}

// Expects reports whether the instances have lately sent what a fault aims at.
func (t *Tap) Expects(fault string, at ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.lanes(fault, at, inUse)) > 0
}

// HasSent is [Tap.Expects] for the whole run.
func (t *Tap) HasSent(fault string, at ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.lanes(fault, at, math.MaxInt64)) > 0
}

func (t *Tap) lanes(fault string, at []*Instance, within time.Duration) map[lane]bool {
	lanes, atPublish := map[lane]bool{}, fault == DropPublish || fault == DropPublishAck || fault == KillAtPublish
	for _, in := range at {
		for l, last := range in.used {
			if atPublish == (l.consumer == "") && t.opts.Recorder.Now()-last < int64(within) {
				lanes[l] = true
			}
		}
	}
	return lanes
}

func (t *Tap) disarm(a *aim) {
	if i := slices.Index(t.aims, a); i >= 0 {
		t.aims = slices.Delete(t.aims, i, i+1)
		close(a.hits)
	}
}

// strike reports whether a fault waits for this message, and notes it in x. The lock is held.
func (c *conn) strike(fault string, l lane, x *history.Traffic) bool {
	for _, a := range c.tap.aims {
		if a.fault != fault || !slices.Contains(a.at, c.Instance) || slices.Contains(a.done, l) {
			continue
		}
		x.Fault, a.done = fault, append(a.done, l)
		a.hits <- Hit{c.Instance, x.At, whatHappened(x)}
		if delete(a.left, l); len(a.left) == 0 || len(a.done) == maxHits {
			c.tap.disarm(a)
		}
		return true
	}
	return false
}

// dropsPublish reports whether a fault keeps a publish from the servers.
func (c *conn) dropsPublish(x *history.Traffic) bool {
	stream := c.tap.streams[x.Family()]
	if stream == "" {
		return false
	}
	if c.strike(KillAtPublish, lane{stream: stream}, x) {
		c.Instance.cut(KillAtPublish)
		return true
	}
	return c.strikePublish(DropPublish, x, stream)
}

// strikePublish spares the repeat of a message that was struck: one retry must be enough.
func (c *conn) strikePublish(fault string, x *history.Traffic, stream string) bool {
	l := lane{stream: stream}
	if last, ok := c.struck[l]; ok && last.MsgID == x.MsgID && (x.MsgID != "" || contentOf(last) == contentOf(x)) {
		delete(c.struck, l)
		return false
	}
	if !c.strike(fault, l, x) {
		return false
	}
	c.struck[l] = x
	return true
}

// strikeAck records an ack, after a fault has had its way with it. Only first deliveries are struck,
// so that max_deliver is not used up.
func (c *conn) strikeAck(x *history.Traffic, f *frame) {
	l := lane{x.Stream, x.Consumer}
	switch c.used[l] = x.At; {
	case x.Text != history.SaidAck || x.Count > 1:
	case c.strike(DeliverTwice, l, x):
		f.replace("-NAK") // as if the ack was lost, and AckWait had passed
	case c.strike(CutBeforeAck, l, x):
		f.drop()
		c.cut(CutBeforeAck)
	case c.strike(KillAfterAck, l, x):
		c.Instance.cut(KillAfterAck)
		x.Fault = "" // it arrives
	}
	c.record(*x)
}

func whatHappened(x *history.Traffic) string {
	delivery := fmt.Sprintf("%s #%d of the consumer %s", x.Stream, x.Seq, x.Consumer)
	switch x.Fault {
	case DropPublish:
		return fmt.Sprintf("a publish of %s to %s reached no server", x.Instance, x.Subject)
	case KillAtPublish:
		return fmt.Sprintf("%s was killed at a publish to %s, which reached no server", x.Instance, x.Subject)
	case DropPublishAck:
		return fmt.Sprintf("%s stored a publish of %s as #%d, and the ack was lost", x.Stream, x.Instance, x.Seq)
	case DeliverTwice:
		return fmt.Sprintf("the ack of %s for %s was lost, and the server delivers it again", x.Instance, delivery)
	case CutBeforeAck:
		return fmt.Sprintf("the connection of %s broke before its ack for %s", x.Instance, delivery)
	}
	return fmt.Sprintf("%s was killed right after its ack for %s", x.Instance, delivery)
}
