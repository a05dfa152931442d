package tap

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// The tap is a proxy between the user's application and the nodes. This file lets it inject faults into single
// messages. A fault is armed for some instances (processes of the application), and hits the next matching message on
// each target. The targets of a fault on publishes are streams, and those of a fault on acks are consumers. For
// example, drop-publish on a service that publishes to ORDERS and AUDIT drops one publish to each, and then disarms
// itself. Hitting only the first message would usually leave the quieter stream untested.

// The message faults, as package faults names them. crash.go has those that also kill the process.
const (
	DropPublish    = "drop-publish"     // the publish reaches no server
	DropPublishAck = "drop-publish-ack" // the stream stores the message, but the PubAck is lost
	CutBeforeAck   = "cut-before-ack"   // the connection closes instead of forwarding an ack
	DeliverTwice   = "deliver-twice"    // an ack is replaced with a nak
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
	only      streamOrConsumer          // if set, the one target that may be hit
	done      []streamOrConsumer        // targets already hit
	hits      chan Hit                  // has room for maxHits, so sending under Tap.mu never blocks

	newWorkOnly bool                // see [Tap.ArmFaultOnNewWork]
	sparedSince map[*Instance]int64 // when newWorkOnly first spared each instance
}

// ArmFault arms a fault that hits one message on each stream or consumer that the instances are using,
// or the first matching message if they use none. The returned channel is closed after the last
// hit, or when ctx is done.
func (t *Tap) ArmFault(ctx context.Context, fault string, instances ...*Instance) <-chan Hit {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.arm(ctx, &armedFault{fault: fault, instances: instances,
		remaining: t.usedTargets(fault, instances, inUseWindow)})
}

// ArmFaultOnNewWork is like [Tap.ArmFault], but spares an instance while it works on redelivered messages. Its publish
// may then repeat one that the stream already has. Dropping that publish would lose nothing, even if the application
// ignored the error. An instance that never finishes its redeliveries is spared only for a while.
//
// No fault hits the instance's next ack. The handler may wrongly ack once its publish has timed out. If that ack were
// lost, the redelivery would repeat the publish and hide the mistake.
func (t *Tap) ArmFaultOnNewWork(ctx context.Context, fault string, instances ...*Instance) <-chan Hit {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.arm(ctx, &armedFault{fault: fault, instances: instances,
		remaining: t.usedTargets(fault, instances, inUseWindow), newWorkOnly: true, sparedSince: map[*Instance]int64{}})
}

func (t *Tap) arm(ctx context.Context, a *armedFault) <-chan Hit {
	a.hits = make(chan Hit, maxHits)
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

// usedTargets returns the fault's targets that the instances have used within the given time.
func (t *Tap) usedTargets(fault string, instances []*Instance, within time.Duration) map[streamOrConsumer]bool {
	targets := map[streamOrConsumer]bool{}
	crash, _ := lookupCrashFault(fault)
	targetsStreams := fault == DropPublish || fault == DropPublishAck || crash.onStreams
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
		spared := slices.Contains(a.done, target) || a.only.stream != "" && a.only != target
		if a.fault != fault || !slices.Contains(a.instances, c.Instance) || spared {
			continue
		}
		if a.newWorkOnly {
			if a.sparesRedelivery(c.Instance, entry.At) {
				continue
			}
			c.spareNextAck = true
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

// sparesRedelivery reports whether the step that an instance takes now may belong to a redelivered message. The
// patience counts from the first such step, because an earlier fault may have blocked the instance until then.
func (a *armedFault) sparesRedelivery(in *Instance, now int64) bool {
	if !in.holdsRedeliveries() {
		return false
	}
	a.sparedSince[in] = cmp.Or(a.sparedSince[in], now)
	return in.withinPatience(a.sparedSince[in])
}

// dropsPublish reports whether a fault drops this publish. Only a subject family, such as "orders.*.paid", that a
// stream has acknowledged before can be hit, because other requests look the same on the wire.
func (c *conn) dropsPublish(entry *history.Traffic) bool {
	stream := c.tap.streamByFamily[familyOf(entry)]
	if stream == "" {
		return false
	}
	return c.tryCrash(KillAtPublish, streamOrConsumer{stream: stream}, entry) ||
		c.tryHitPublish(DropPublish, entry, stream)
}

// familyOf returns the subject family of a publish. All keys of a KV bucket are one family, because a key need not
// look like an ID.
func familyOf(publish *history.Traffic) string {
	if key, isKV := strings.CutPrefix(publish.Subject, "$KV."); isKV {
		bucket, _, _ := strings.Cut(key, ".")
		return "$KV." + bucket
	}
	return publish.Family()
}

// handlePublishAck applies any armed fault to f, the PubAck of a message that the stream has just stored.
func (c *conn) handlePublishAck(sent *history.Traffic, f *frame) {
	stream := streamOrConsumer{stream: sent.Stream}
	switch {
	case c.tryHitPublish(DropPublishAck, sent, sent.Stream), c.tryCrash(KillBeforePublishAck, stream, sent):
		f.drop()
	case c.tryCrash(KillAfterPublishAck, stream, sent):
		sent.Fault = "" // the PubAck itself reaches the application
	}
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

// anyEphemeral replaces the name of an ephemeral consumer in a target, because each process creates its own. No
// consumer can have this name.
const anyEphemeral = "*"

// consumerTarget returns the target of the faults that hit a delivery or an ack.
func (t *Tap) consumerTarget(x *history.Traffic) streamOrConsumer {
	target := streamOrConsumer{stream: x.Stream, consumer: x.Consumer}
	if t.lastObserved[target].ephemeral {
		target.consumer = anyEphemeral
	}
	return target
}

// handleDelivery applies any armed fault to a delivery from a consumer to which the instance sends acks.
func (c *conn) handleDelivery(entry *history.Traffic, f *frame) {
	consumer := c.tap.consumerTarget(entry)
	_, hasAcked := c.lastUsed[consumer]
	if hasAcked || c.tap.lastObserved[consumedMessageOf(entry).consumer].takesAcks {
		c.beginHandling(entry, f.reply)
	}
	if !hasAcked {
		return
	}
	c.hold(f.reply, entry)
	switch {
	case entry.Count > 1: // as for acks, only first deliveries are hit
	case c.tryCrash(KillBeforeDelivery, consumer, entry):
		f.drop()
	case c.tryCrash(KillAfterDelivery, consumer, entry):
		entry.Fault = "" // the message itself reaches the application
	}
}

// handleAck applies any armed fault to an ack, and records the ack. Only positive acks of first
// deliveries are hit, so that faults do not exhaust max_deliver.
func (c *conn) handleAck(entry *history.Traffic, f *frame) {
	consumer := c.tap.consumerTarget(entry)
	c.lastUsed[consumer] = entry.At
	switch {
	case entry.Text != history.SaidAck || entry.Count > 1: // not a positive ack, or the ack of a redelivery
	case c.spareNextAck:
		c.spareNextAck = false
	case c.tryHit(DeliverTwice, consumer, entry):
		f.replace("-NAK") // same effect as a lost ack once AckWait has passed
	case c.tryHit(CutBeforeAck, consumer, entry):
		f.drop()
		c.cut(CutBeforeAck) // only this connection, and the client may reconnect at once
	case c.tryCrash(KillBeforeAck, consumer, entry):
		f.drop()
		c.hold(f.subject, entry) // it may have been delivered before the instance's first ack
	case c.tryCrash(KillAfterAck, consumer, entry):
		entry.Fault = "" // the ack itself reaches the server
	}
	if isFinal := entry.Text != history.SaidProgress && entry.Text != ""; isFinal {
		c.endHandling(entry)
		if !f.dropped() {
			c.release(f.subject, entry)
		}
	}
	c.record(*entry)
}

func describeHit(x *history.Traffic) string {
	delivery := fmt.Sprintf("%s #%d (consumer %s)", x.Stream, x.Seq, x.Consumer)
	switch x.Fault {
	case DropPublish:
		return fmt.Sprintf("%s's publish to %s was dropped before it reached a server", x.Instance, x.Subject)
	case DropPublishAck:
		return fmt.Sprintf("%s stored %s's message as #%d, but the publish ack was lost", x.Stream, x.Instance, x.Seq)
	case DeliverTwice:
		return fmt.Sprintf("%s's ack for %s was lost, so the server redelivers the message", x.Instance, delivery)
	case CutBeforeAck:
		return fmt.Sprintf("%s's connection was cut before its ack for %s reached the server", x.Instance, delivery)
	case KillBeforeDelivery:
		return fmt.Sprintf("%s was killed while %s was on its way, so the server redelivers it", x.Instance, delivery)
	case KillAfterDelivery:
		return fmt.Sprintf("%s was killed right after it received %s", x.Instance, delivery)
	case KillAtPublish:
		return fmt.Sprintf("%s was killed while publishing to %s; the message did not reach a server", x.Instance, x.Subject)
	case KillBeforePublishAck:
		return fmt.Sprintf("%s was killed after %s had stored its message as #%d, before the publish ack arrived",
			x.Instance, x.Stream, x.Seq)
	case KillAfterPublishAck:
		return fmt.Sprintf("%s was killed right after the publish ack for %s #%d", x.Instance, x.Stream, x.Seq)
	case KillBeforeAck:
		return fmt.Sprintf("%s was killed before its ack for %s reached the server", x.Instance, delivery)
	}
	return fmt.Sprintf("%s was killed right after it acked %s", x.Instance, delivery)
}
