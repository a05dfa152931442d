package natstest

import (
	"context"
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
)

// DropPublishAck lets each stream in use store the program's next publish, and drops the ack. A retry
// without Nats-Msg-Id is then stored twice.
//
// Like the other faults that wait for a message, it returns at once. [Cluster.Verify] fails if it has
// hit nothing.
func (c *Cluster) DropPublishAck() { c.aim(tap.DropPublishAck) }

// DropPublish drops the next publish to each stream that has acknowledged one before.
func (c *Cluster) DropPublish() { c.aim(tap.DropPublish) }

// DeliverTwice loses the next ack to each consumer in use. The message comes again at once.
func (c *Cluster) DeliverTwice() { c.aim(tap.DeliverTwice) }

// CutBeforeAck breaks the connection in place of the next ack to each consumer in use. The message
// comes again after AckWait.
func (c *Cluster) CutBeforeAck() { c.aim(tap.CutBeforeAck) }

// aimedFaults are those that [Cluster.Do] knows by name.
var aimedFaults = []string{tap.DropPublishAck, tap.DropPublish, tap.DeliverTwice, tap.CutBeforeAck}

// aimed is a fault that waits for a message.
type aimed struct {
	fault  string
	hits   <-chan tap.Hit
	struck bool
	disarm context.CancelFunc
}

func (c *Cluster) aim(fault string) {
	p := &c.program
	ctx, cancel := context.WithCancel(c.t.Context())
	p.aimed = append(p.aimed, &aimed{fault: fault, hits: p.tap.ArmFault(ctx, fault, p.instance), disarm: cancel})
}

// recordHits puts what aimed faults have struck into the history, and names those that still wait.
func (c *Cluster) recordHits() (waiting []problem) {
	c.t.Helper()
	for _, a := range c.program.aimed {
		for range len(a.hits) {
			hit, label := <-a.hits, c.label()
			a.struck = true
			c.t.Logf("%s: %s", label, hit.Text)
			for _, stage := range []history.Stage{history.StageInForce, history.StageHealing, history.StageHealed} {
				c.env.Recorder.Event(history.Event{At: hit.At, Name: label + " " + a.fault, Stage: stage,
					Detail: hit.Text}.OfFault(a.fault, 0))
			}
		}
		if !a.struck {
			waiting = append(waiting, problem{mayPass: true,
				text: fmt.Sprintf("%s has hit no message: call it before the program publishes or acknowledges", a.fault)})
		}
	}
	return waiting
}

func (c *Cluster) disarm() {
	for _, a := range c.program.aimed {
		a.disarm()
	}
	c.program.aimed = nil
}
