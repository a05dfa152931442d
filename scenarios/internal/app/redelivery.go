package app

import (
	"context"
	"time"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file shortens the wait for redeliveries. A correct application may leave a failed message to an ack wait or a
// nak delay of many minutes. The message's effect is then late, not lost, and a consumer with max_ack_pending 1 is
// blocked, not broken. A nak has the same result as the ack wait, only sooner. The server ignores the nak of a message
// that it has given up, so a loss through max_deliver remains a loss.

const (
	// quietTime is how long, beyond its usual handling time, the application must have made no progress with some
	// messages before they count as left for redelivery.
	quietTime = 2 * time.Second
	// maxCatchUp limits the wait for an application that is still working off messages from before a fault's end.
	maxCatchUp = 30 * time.Second
)

// redeliverLeftovers follows a fault. It naks the messages that were delivered until now, and that the application has
// stopped working on. It naks nothing while the application makes progress with them, because that would only double
// its backlog.
func (g *Runner) redeliverLeftovers(ctx context.Context) error {
	began, faultEnd := time.Now(), g.env.Recorder.Now()
	left := len(g.tap.SafeToRedeliver(faultEnd))
	for left > 0 && time.Since(began) < maxCatchUp {
		waiting, cancel := context.WithTimeout(ctx, quietTime+g.handlingTime)
		before := left
		progressed := await.Until(waiting, pollInterval, func() bool {
			left = len(g.tap.SafeToRedeliver(faultEnd))
			return left < before
		})
		cancel()
		if !progressed {
			g.redeliver(ctx, g.tap.SafeToRedeliver(faultEnd))
			break
		}
	}
	return ctx.Err()
}

// redeliver naks messages, and reports whether there were any.
func (g *Runner) redeliver(ctx context.Context, ackSubjects []string) bool {
	if len(ackSubjects) == 0 || ctx.Err() != nil {
		return false
	}
	err := g.env.With(ctx, "app-redelivery", func(c *workload.Client) error { return c.Nak(ackSubjects) })
	if err != nil {
		g.env.Logger().Warn("cannot have the unacknowledged messages redelivered early", "error", err)
	}
	return true
}
