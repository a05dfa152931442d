package clock

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// horizonFile is in the data directory.
	horizonFile = "clock-horizon"
	// correctFor is how long after a wrong clock a node corrects times of delivery, at most.
	correctFor = 24 * time.Hour
)

// sawTime notes a time that some node's clock has shown, if it lies in the future.
func (c *Monitor) sawTime(t time.Time) {
	if t.Sub(c.now()) > Tolerance {
		c.horizon.add(t)
	}
}

// correctUntil returns the latest time that a clock is known to have shown.
func (c *Monitor) correctUntil() time.Time { return c.horizon.atMost(c.now().Add(correctFor)) }

// CorrectDeliveries corrects times of delivery that lie in the future, until ctx ends.
//
// A consumer's leader replicates when it delivered a message, by its own clock. If that was a day
// ahead, every later leader waits a day before it delivers the message again. A nak with a delay
// also leaves a time in the future. So nothing is corrected unless a clock was ahead.
func (c *Monitor) CorrectDeliveries(ctx context.Context, srv *server.Server) error {
	set := workaround.FromContext(ctx)
	for tick.Wait(ctx, compareInterval) {
		if err := c.correctOnce(srv, set); err != nil {
			return fmt.Errorf("correct times of delivery: %w", err)
		}
	}
	return nil
}

func (c *Monitor) correctOnce(srv *server.Server, set *workaround.Set) error {
	account, _ := srv.LookupAccount(streams.AccountBus) // nil while the server stops
	if account == nil || !set.On(workaround.ClockRedelivery) || !c.correctUntil().After(c.now()) {
		return nil
	}
	n, err := seam.RestartAckWait(account, time.Now().Add(Tolerance))
	if n > 0 {
		set.Count(workaround.ClockRedelivery)
		c.log.Warn("messages were delivered while a clock was ahead: their ack wait begins again", "messages", n)
	}
	return err
}
