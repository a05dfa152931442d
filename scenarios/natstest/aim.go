package natstest

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// The faults in this file hit single messages instead of nodes. The proxy between the program and the servers (the
// tap) is armed with a fault, and applies it when a matching message passes.

// DropPublishAck lets each stream in use store the program's next publish, but drops the publish ack. If the program
// retries without a Nats-Msg-Id header, the message is stored twice.
//
// Like the other faults that wait for a message, DropPublishAck returns immediately. [Cluster.Verify] fails the test
// if no message has triggered the fault.
func (c *Cluster) DropPublishAck() { c.arm(tap.DropPublishAck) }

// DropPublish drops the next publish to each stream that has already acknowledged a publish.
func (c *Cluster) DropPublish() { c.arm(tap.DropPublish) }

// DeliverTwice drops the program's next ack to each consumer in use, and has the message redelivered immediately.
func (c *Cluster) DeliverTwice() { c.arm(tap.DeliverTwice) }

// CutBeforeAck closes the connection instead of forwarding the program's next ack to each consumer in use. The message
// is redelivered after AckWait.
func (c *Cluster) CutBeforeAck() { c.arm(tap.CutBeforeAck) }

// messageFaults are the names under which [Cluster.Do] accepts the faults in this file.
var messageFaults = []string{tap.DropPublishAck, tap.DropPublish, tap.DeliverTwice, tap.CutBeforeAck}

// armedFault is a fault that waits for a message.
type armedFault struct {
	fault     string
	hits      <-chan tap.Hit
	triggered bool
	disarm    context.CancelFunc
}

// arm arms the proxy with a fault.
func (c *Cluster) arm(fault string) {
	p := &c.program
	ctx, cancel := context.WithCancel(c.t.Context())
	p.armed = append(p.armed, &armedFault{fault: fault, hits: p.tap.ArmFault(ctx, fault, p.instance), disarm: cancel})
}

// recordHits adds the messages that armed faults have hit to the history. It returns a problem for each fault that has
// not hit a message yet.
func (c *Cluster) recordHits() (waiting []problem) {
	c.t.Helper()
	for _, a := range c.program.armed {
		for range len(a.hits) {
			a.triggered = true
			c.recordHit(c.nextLabel(), a.fault, <-a.hits)
		}
		if !a.triggered && c.program.tap.IsFull() {
			waiting = append(waiting, problem{text: fmt.Sprintf("%s has hit no message: the recording has reached its limit "+
				"of %d entries, so send fewer messages", a.fault, history.MaxTraffic)})
		} else if !a.triggered {
			waiting = append(waiting, problem{mayPass: true, // Verify waits, because the message may still come
				text: fmt.Sprintf("%s has hit no message: call it before the program publishes or acknowledges", a.fault)})
		}
	}
	return waiting
}

func (c *Cluster) recordHit(label, fault string, hit tap.Hit) {
	c.t.Helper()
	c.t.Logf("%s: %s", label, hit.Text)
	// The fault is instantaneous, so it becomes active and is healed at the same time.
	for _, stage := range []history.Stage{history.StageInForce, history.StageHealing, history.StageHealed} {
		c.env.Recorder.Event(history.Event{At: hit.At, Name: label + " " + fault, Stage: stage,
			Detail: hit.Text}.OfFault(fault, 0))
	}
}

func (c *Cluster) disarm() {
	for _, a := range c.program.armed {
		a.disarm()
	}
	c.program.armed = nil
}
