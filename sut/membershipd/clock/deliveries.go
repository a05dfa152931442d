package clock

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// CorrectDeliveries corrects times of delivery that lie in the future, until ctx ends.
//
// A consumer's leader replicates when it delivered a message, by its own clock. If that was a day
// ahead, every later leader waits a day before it delivers the message again.
func (c *Monitor) CorrectDeliveries(ctx context.Context, srv *server.Server) error {
	for await.Sleep(ctx, compareInterval) {
		account, err := srv.LookupAccount(streams.AccountBus)
		if err != nil {
			continue // the server is stopping
		}
		n, err := unexported.RestartAckWait(account, time.Now().Add(Tolerance))
		if err != nil {
			return fmt.Errorf("correct times of delivery: %w", err)
		}
		if n > 0 {
			c.log.Warn("messages were delivered while a clock was ahead: their ack wait begins again", "messages", n)
		}
	}
	return nil
}
