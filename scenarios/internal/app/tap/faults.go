package tap

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file implements message faults. A fault is armed for some instances, and hits the next
// matching message on each lane (stream or consumer). For example, drop-publish on a service that
// publishes to ORDERS and AUDIT drops one publish to each, and then disarms itself.

// The message faults, as package faults names them.
const (
	DropPublish    = "drop-publish"
	DropPublishAck = "drop-publish-ack"
	CutBeforeAck   = "cut-before-ack"
	DeliverTwice   = "deliver-twice"
	// KillAfterAck forwards an ack and then cuts the instance off. The caller must kill the process
	// and call [Instance.Restore].
	KillAfterAck = "kill-after-ack"
	// KillAtPublish drops a publish and cuts the instance off. The caller proceeds as for
	// KillAfterAck.
	KillAtPublish = "kill-at-publish"
)

const (
	maxHits     = 8                // per armed fault
	inUseWindow = 30 * time.Second // a lane is in use for this long after its last message
)

// A lane is a stream that an application publishes to (consumer is ""), or a consumer whose
// messages it acks.
type lane struct{ stream, consumer string }

// Hit describes a message that a fault was applied to.
type Hit struct {
	Instance *Instance
	At       int64  // on the history's clock
	Text     string // what happened
}

// An armedFault is a message fault that is waiting for matching messages.
type armedFault struct {
	fault     string
	instances []*Instance
	remaining map[lane]bool // lanes in use that have not been hit yet
	done      []lane        // lanes already hit
	hits      chan Hit      // has room for maxHits, so sending under Tap.mu never blocks
}

// Aim arms a fault that hits one message on each stream or consumer that the instances are using,
// or the first matching message if they use none. The returned channel is closed after the last
// hit, or when ctx is done.
func (t *Tap) Aim(ctx context.Context, fault string, instances ...*Instance) <-chan Hit {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := &armedFault{fault: fault, instances: instances, remaining: t.lanes(fault, instances, inUseWindow),
		hits: make(chan Hit, maxHits)}
	t.armed = append(t.armed, a)
	context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.disarm(a)
	})
	return a.hits
}

// Expects reports whether the instances have recently sent the kind of message that fault targets.
func (t *Tap) Expects(fault string, instances ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.lanes(fault, instances, inUseWindow)) > 0
}

// HasSent is like [Tap.Expects], but considers the whole run.
func (t *Tap) HasSent(fault string, instances ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.lanes(fault, instances, math.MaxInt64)) > 0
}

// lanes returns the lanes that fault applies to and that the instances used within the given time.
func (t *Tap) lanes(fault string, instances []*Instance, within time.Duration) map[lane]bool {
	lanes, atPublish := map[lane]bool{}, fault == DropPublish || fault == DropPublishAck || fault == KillAtPublish
	for _, in := range instances {
		for l, last := range in.lastUsed {
			if atPublish == (l.consumer == "") && t.opts.Recorder.Now()-last < int64(within) {
				lanes[l] = true
			}
		}
	}
	return lanes
}

func (t *Tap) disarm(a *armedFault) {
	if i := slices.Index(t.armed, a); i >= 0 {
		t.armed = slices.Delete(t.armed, i, i+1)
		close(a.hits)
	}
}

// tryHit reports whether fault is armed for this instance and has not hit lane l yet. If so, it
// marks x and sends the hit; the caller applies the effect. Tap.mu must be held.
func (c *conn) tryHit(fault string, l lane, x *history.Traffic) bool {
	for _, a := range c.tap.armed {
		if a.fault != fault || !slices.Contains(a.instances, c.Instance) || slices.Contains(a.done, l) {
			continue
		}
		x.Fault = fault
		a.done = append(a.done, l)
		a.hits <- Hit{c.Instance, x.At, describeHit(x)}
		if delete(a.remaining, l); len(a.remaining) == 0 || len(a.done) == maxHits {
			c.tap.disarm(a)
		}
		return true
	}
	return false
}

// dropsPublish reports whether a fault drops this publish. Only a subject family that a stream has
// acknowledged before can be hit, because other requests look the same on the wire.
func (c *conn) dropsPublish(x *history.Traffic) bool {
	stream := c.tap.streamByFamily[x.Family()]
	if stream == "" {
		return false
	}
	if c.tryHit(KillAtPublish, lane{stream: stream}, x) {
		c.cutLocked(KillAtPublish)
		return true
	}
	return c.tryHitPublish(DropPublish, x, stream)
}

// tryHitPublish is like [conn.tryHit], but spares the retry of the last publish that was hit, so
// that an application that retries once succeeds.
func (c *conn) tryHitPublish(fault string, x *history.Traffic, stream string) bool {
	l := lane{stream: stream}
	if last, ok := c.lastHit[l]; ok && last.MsgID == x.MsgID && (x.MsgID != "" || contentOf(last) == contentOf(x)) {
		delete(c.lastHit, l)
		return false
	}
	if !c.tryHit(fault, l, x) {
		return false
	}
	c.lastHit[l] = x
	return true
}

// handleAck applies any armed fault to an ack, and records the ack. Only positive acks of first
// deliveries are hit, so that faults do not exhaust max_deliver.
func (c *conn) handleAck(x *history.Traffic, f *frame) {
	l := lane{x.Stream, x.Consumer}
	switch c.lastUsed[l] = x.At; {
	case x.Text != history.SaidAck || x.Count > 1:
	case c.tryHit(DeliverTwice, l, x):
		f.replace("-NAK") // same effect as a lost ack once AckWait has passed
	case c.tryHit(CutBeforeAck, l, x):
		f.drop()
		c.cut(CutBeforeAck)
	case c.tryHit(KillAfterAck, l, x):
		c.cutLocked(KillAfterAck)
		x.Fault = "" // the ack itself reaches the server
	}
	c.record(*x)
}

func describeHit(x *history.Traffic) string {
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
