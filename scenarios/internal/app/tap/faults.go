package tap

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// The tap is a proxy between the user's application and the nodes. This file lets it inject faults into single
// messages. A fault is armed for some instances (processes of the application), and hits the next matching message on
// each target. The targets of a fault on publishes are streams, and those of a fault on acks are consumers. For
// example, drop-publish on a service that publishes to ORDERS and AUDIT drops one publish to each, and then disarms
// itself. Hitting only the first message would usually leave the quieter stream untested.

// The message faults, as package faults names them.
const (
	DropPublish    = "drop-publish"     // the publish reaches no server
	DropPublishAck = "drop-publish-ack" // the stream stores the message, but the PubAck is lost
	CutBeforeAck   = "cut-before-ack"   // the connection closes instead of forwarding an ack
	DeliverTwice   = "deliver-twice"    // an ack is replaced with a nak
	// KillAfterAck forwards an ack and then cuts the instance off: its connections are closed, and new ones refused.
	// The caller must kill the process and call [Instance.Restore].
	KillAfterAck = "kill-after-ack"
	// KillAtPublish drops a publish and cuts the instance off. The caller proceeds as for
	// KillAfterAck.
	KillAtPublish = "kill-at-publish"
)

const (
	maxHits     = 8                // per armed fault
	inUseWindow = 30 * time.Second // a target is in use for this long after its last message
)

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
	remaining map[streamOrConsumer]bool // targets that were in use when the fault was armed, and have not been hit yet
	done      []streamOrConsumer        // targets already hit
	hits      chan Hit                  // has room for maxHits, so sending under Tap.mu never blocks
}

// ArmFault arms a fault that hits one message on each stream or consumer that the instances are using,
// or the first matching message if they use none. The returned channel is closed after the last
// hit, or when ctx is done.
func (t *Tap) ArmFault(ctx context.Context, fault string, instances ...*Instance) <-chan Hit {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := &armedFault{fault: fault, instances: instances, remaining: t.usedTargets(fault, instances, inUseWindow),
		hits: make(chan Hit, maxHits)}
	t.armedFaults = append(t.armedFaults, a)
	context.AfterFunc(ctx, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.disarm(a)
	})
	return a.hits
}

// SentRecently reports whether the instances have recently sent the kind of message that fault targets.
func (t *Tap) SentRecently(fault string, instances ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.usedTargets(fault, instances, inUseWindow)) > 0
}

// HasSent is like [Tap.SentRecently], but considers the whole run.
func (t *Tap) HasSent(fault string, instances ...*Instance) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.usedTargets(fault, instances, math.MaxInt64)) > 0
}

// usedTargets returns the fault's targets that the instances have used within the given time.
func (t *Tap) usedTargets(fault string, instances []*Instance, within time.Duration) map[streamOrConsumer]bool {
	targets := map[streamOrConsumer]bool{}
	targetsStreams := fault == DropPublish || fault == DropPublishAck || fault == KillAtPublish
	for _, in := range instances {
		for target, usedAt := range in.lastUsed {
			isStream := target.consumer == ""
			if isStream == targetsStreams && t.opts.Recorder.Now()-usedAt < int64(within) {
				targets[target] = true
			}
		}
	}
	return targets
}

func (t *Tap) disarm(a *armedFault) {
	if i := slices.Index(t.armedFaults, a); i >= 0 {
		t.armedFaults = slices.Delete(t.armedFaults, i, i+1)
		close(a.hits)
	}
}

// tryHit reports whether fault is armed for this instance and has not hit target yet. If so, it marks the message's
// history entry, so that the checkers know of the interference, and sends the hit. The caller applies the effect.
// Tap.mu must be held.
func (c *conn) tryHit(fault string, target streamOrConsumer, entry *history.Traffic) bool {
	for _, a := range c.tap.armedFaults {
		if a.fault != fault || !slices.Contains(a.instances, c.Instance) || slices.Contains(a.done, target) {
			continue
		}
		entry.Fault = fault
		a.done = append(a.done, target)
		a.hits <- Hit{Instance: c.Instance, At: entry.At, Text: describeHit(entry)}
		delete(a.remaining, target)
		if len(a.remaining) == 0 || len(a.done) == maxHits {
			c.tap.disarm(a)
		}
		return true
	}
	return false
}

// dropsPublish reports whether a fault drops this publish. Only a subject family, such as "orders.*.paid", that a
// stream has acknowledged before can be hit, because other requests look the same on the wire.
func (c *conn) dropsPublish(entry *history.Traffic) bool {
	stream := c.tap.streamByFamily[entry.Family()]
	if stream == "" {
		return false
	}
	if c.tryHit(KillAtPublish, streamOrConsumer{stream: stream}, entry) {
		c.cutAllLocked(KillAtPublish)
		return true
	}
	return c.tryHitPublish(DropPublish, entry, stream)
}

// tryHitPublish is like [conn.tryHit], but spares the retry of the last publish that was hit, so
// that an application that retries once succeeds.
func (c *conn) tryHitPublish(fault string, entry *history.Traffic, stream string) bool {
	if last, ok := c.lastHit[stream]; ok && isRetry(entry, last) {
		delete(c.lastHit, stream)
		return false
	}
	if !c.tryHit(fault, streamOrConsumer{stream: stream}, entry) {
		return false
	}
	c.lastHit[stream] = entry
	return true
}

// isRetry reports whether two publishes have the same Nats-Msg-Id or, if neither has one, the same subject and content.
func isRetry(publish, earlier *history.Traffic) bool {
	if publish.MsgID != "" || earlier.MsgID != "" {
		return publish.MsgID == earlier.MsgID
	}
	return contentOf(publish) == contentOf(earlier)
}

// handleAck applies any armed fault to an ack, and records the ack. Only positive acks of first
// deliveries are hit, so that faults do not exhaust max_deliver.
func (c *conn) handleAck(entry *history.Traffic, f *frame) {
	consumer := streamOrConsumer{stream: entry.Stream, consumer: entry.Consumer}
	c.lastUsed[consumer] = entry.At
	switch {
	case entry.Text != history.SaidAck || entry.Count > 1: // not a positive ack, or the ack of a redelivery
	case c.tryHit(DeliverTwice, consumer, entry):
		f.replace("-NAK") // same effect as a lost ack once AckWait has passed
	case c.tryHit(CutBeforeAck, consumer, entry):
		f.drop()
		c.cut(CutBeforeAck) // only this connection, and the client may reconnect at once
	case c.tryHit(KillAfterAck, consumer, entry):
		c.cutAllLocked(KillAfterAck) // all of its connections, until Restore
		entry.Fault = ""             // the ack itself reaches the server
	}
	c.record(*entry)
}

func describeHit(x *history.Traffic) string {
	delivery := fmt.Sprintf("%s #%d (consumer %s)", x.Stream, x.Seq, x.Consumer)
	switch x.Fault {
	case DropPublish:
		return fmt.Sprintf("%s's publish to %s was dropped before it reached a server", x.Instance, x.Subject)
	case KillAtPublish:
		return fmt.Sprintf("%s was killed while publishing to %s; the message did not reach a server", x.Instance, x.Subject)
	case DropPublishAck:
		return fmt.Sprintf("%s stored %s's message as #%d, but the publish ack was lost", x.Stream, x.Instance, x.Seq)
	case DeliverTwice:
		return fmt.Sprintf("%s's ack for %s was lost, so the server redelivers the message", x.Instance, delivery)
	case CutBeforeAck:
		return fmt.Sprintf("%s's connection was cut before its ack for %s reached the server", x.Instance, delivery)
	}
	return fmt.Sprintf("%s was killed right after it acked %s", x.Instance, delivery)
}
