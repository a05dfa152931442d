package tap

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file lets the tap, the proxy between the user's application and the nodes, crash a process at an exact step of
// its work. The tap sees three kinds of step, and each has a crash point before and after it:
//
//	delivery            kill-before-delivery   kill-after-delivery
//	publish, or write   kill-at-publish        kill-before-publish-ack   kill-after-publish-ack
//	ack                 kill-before-ack        kill-after-ack
//
// The tap cannot kill a process, and a signal takes milliseconds to arrive. So at the crash point the tap silences the
// instance: no frame passes in either direction, but the sockets stay open. A closed socket would let the process run
// its error handling, which a process that has crashed does not. The caller kills the process, and then calls
// [Instance.Restore].
//
// The server would redeliver the dead process's messages after their ack wait, which may outlast the test. The tap naks
// them instead, which has the same effect sooner.

// The crash faults, as package faults names them.
const (
	KillBeforeDelivery   = "kill-before-delivery"    // the server has sent the message, but it does not arrive
	KillAfterDelivery    = "kill-after-delivery"     // the message arrives
	KillAtPublish        = "kill-at-publish"         // the publish reaches no server
	KillBeforePublishAck = "kill-before-publish-ack" // the stream stores the message, but the PubAck does not arrive
	KillAfterPublishAck  = "kill-after-publish-ack"  // the PubAck arrives
	KillBeforeAck        = "kill-before-ack"         // the ack reaches no server
	KillAfterAck         = "kill-after-ack"          // the ack reaches the server
)

// A crashFault describes one of the crash faults.
type crashFault struct {
	name      string
	onStreams bool   // its targets are streams, and not consumers
	step      string // describes the step; %s is the target
	when      string // describes the crash point; %s is the step
}

// crashFaults begins with the faults that find the most mistakes, in case the application runs out of work.
var crashFaults = []crashFault{
	{name: KillAfterAck, step: "the ack to %s", when: "after %s"},
	{name: KillBeforeAck, step: "the ack to %s", when: "before %s"},
	{name: KillAtPublish, onStreams: true, step: "a write to %s", when: "before %s"},
	{name: KillBeforePublishAck, onStreams: true, step: "a write to %s", when: "after %s, before the publish ack"},
	{name: KillAfterPublishAck, onStreams: true, step: "a write to %s", when: "after %s and its publish ack"},
	{name: KillBeforeDelivery, step: "a delivery from %s", when: "before %s"},
	{name: KillAfterDelivery, step: "a delivery from %s", when: "after %s"},
}

const (
	// redeliveryDelay lets the dead process's subscriptions end first, also on the other nodes. An immediate redelivery
	// could go to its pull request.
	redeliveryDelay = 250 * time.Millisecond
	// recoveryPatience is how long an instance may hold redeliveries without progress, beyond its handling time, before
	// it can be crashed again.
	recoveryPatience = 5 * time.Second
)

func lookupCrashFault(name string) (f crashFault, ok bool) {
	i := slices.IndexFunc(crashFaults, func(f crashFault) bool { return f.name == name })
	if i < 0 {
		return f, false
	}
	return crashFaults[i], true
}

// IsCrash reports whether the caller must kill the process when the named message fault hits.
func IsCrash(fault string) bool {
	_, ok := lookupCrashFault(fault)
	return ok
}

// A CrashPoint is a moment before or after a step that an application was seen to take.
type CrashPoint struct {
	Fault  string
	target streamOrConsumer
}

// Target names the point's stream, bucket or consumer.
func (p CrashPoint) Target() string {
	if p.target.consumer == anyEphemeral {
		return "an ephemeral consumer of " + p.target.stream
	}
	if p.target.consumer != "" {
		return "consumer " + p.target.stream + "/" + p.target.consumer
	}
	for _, prefix := range []string{"KV_", "OBJ_"} {
		if bucket, ok := strings.CutPrefix(p.target.stream, prefix); ok {
			return "bucket " + bucket
		}
	}
	return "stream " + p.target.stream
}

// SharesStreamAndFault reports whether two points are the same, except perhaps for their consumers.
func (p CrashPoint) SharesStreamAndFault(other CrashPoint) bool {
	return p.Fault == other.Fault && p.target.stream == other.target.stream
}

// String describes the point, as in "before the ack to consumer ORDERS/billing".
func (p CrashPoint) String() string {
	f, _ := lookupCrashFault(p.Fault)
	return fmt.Sprintf(f.when, p.Step())
}

// Step describes the step next to the point, as in "the ack to consumer ORDERS/billing".
func (p CrashPoint) Step() string {
	f, _ := lookupCrashFault(p.Fault)
	return fmt.Sprintf(f.step, p.Target())
}

// CrashPoints returns the crash points of all streams and consumers that the instances have used so far. A consumer
// counts once an instance has acked to it, because a consumer without acks does not redeliver after a crash.
func (t *Tap) CrashPoints(instances ...*Instance) (points []CrashPoint) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range crashFaults {
		targets := slices.SortedFunc(maps.Keys(t.usedTargets(f.name, instances, math.MaxInt64)),
			func(a, b streamOrConsumer) int {
				return cmp.Or(cmp.Compare(a.stream, b.stream), cmp.Compare(a.consumer, b.consumer))
			})
		for _, target := range targets {
			points = append(points, CrashPoint{Fault: f.name, target: target})
		}
	}
	return points
}

// ArmCrash is like [Tap.ArmFault] for a single crash point, which it hits once. recent reports whether the instances
// have recently used the point's stream or consumer.
func (t *Tap) ArmCrash(ctx context.Context, p CrashPoint, instances ...*Instance) (hits <-chan Hit, recent bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	hits = t.arm(ctx, &armedFault{fault: p.Fault, instances: instances, only: p.target})
	return hits, t.usedTargets(p.Fault, instances, inUseWindow)[p.target]
}

// tryCrash is like [conn.tryHit] for a crash fault, and silences the instance if the fault hits.
func (c *conn) tryCrash(fault string, target streamOrConsumer, entry *history.Traffic) bool {
	if len(c.tap.armedFaults) == 0 || c.closedBy != "" || c.recovering() || !c.tryHit(fault, target, entry) {
		return false
	}
	c.silenceLocked(fault)
	return true
}

// Recovering reports whether the instance is working on redelivered messages. No crash fault hits it meanwhile,
// because a series of crashes could use up the max_deliver of a correct application.
func (in *Instance) Recovering() bool {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	return in.recovering()
}

func (in *Instance) recovering() bool {
	return in.withinPatience(in.lastRedeliveryAt) && in.holdsRedeliveries()
}

func (in *Instance) holdsRedeliveries() bool {
	return slices.ContainsFunc(in.conns, func(c *conn) bool { return c.closedBy == "" && c.heldRedeliveries > 0 })
}

// withinPatience reports whether the instance may still be busy with work that it had at the given time.
func (in *Instance) withinPatience(since int64) bool {
	return in.tap.opts.Recorder.Now()-since <= int64(recoveryPatience+in.handlingTime)
}

// hold notes that the application has yet to answer the delivery x, whose ack subject is given.
func (c *conn) hold(ackSubject string, x *history.Traffic) {
	c.held[ackSubject] = true
	if x.Count > 1 {
		c.heldRedeliveries++
		c.lastRedeliveryAt = x.At
	}
}

// release notes that the application's final answer x has reached the server.
func (c *conn) release(ackSubject string, x *history.Traffic) {
	if c.held[ackSubject] && x.Count > 1 {
		c.heldRedeliveries--
		c.lastRedeliveryAt = x.At
	}
	delete(c.held, ackSubject)
}

// nakAfterCrash naks the connection's unanswered deliveries, if a crash fault has ended it. It unsubscribes first and
// waits for the deliveries in flight. A message that the server sent while the connection closed would never reach the
// tap, and would wait for its whole ack wait. So would all messages if a write fails.
func (c *conn) nakAfterCrash(ctx context.Context, server io.Writer) {
	c.tap.mu.Lock()
	crashed, sids := IsCrash(c.cutByFault), slices.Sorted(maps.Keys(c.subs))
	c.tap.mu.Unlock()
	if !crashed {
		return
	}
	var frames []byte
	for _, sid := range sids {
		frames = fmt.Appendf(frames, "UNSUB %s\r\n", sid)
	}
	_, _ = server.Write(frames)
	await.Sleep(ctx, redeliveryDelay)

	c.tap.mu.Lock()
	frames = nil
	for _, ackSubject := range slices.Sorted(maps.Keys(c.held)) {
		frames = appendPublish(frames, ackSubject, "-NAK")
	}
	c.tap.mu.Unlock()
	_, _ = server.Write(frames)
}
