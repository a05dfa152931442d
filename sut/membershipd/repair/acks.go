package repair

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// replayedWithin is the time from a node's readiness until all its streams have a leader.
const replayedWithin = time.Minute

// RecheckAcks lets work queues remove jobs that were acknowledged just before a crash. It does so once.
//
// After a crash nats-server 2.15 stores the last messages of a stream again when the stream has a leader. If
// a consumer has a leader earlier, the server takes its acknowledged messages for removed. They would stay
// until the next start.
func RecheckAcks(ctx context.Context, srv *server.Server, ready func() bool) error {
	if !await.Until(ctx, time.Second, ready) || !await.Sleep(ctx, replayedWithin) {
		return nil
	}
	account, err := srv.LookupAccount(streams.AccountBus)
	if err != nil {
		return nil //nolint:nilerr // the server is stopping
	}
	if err := seam.ForgetCheckedAcks(account); err != nil {
		return fmt.Errorf("check acknowledged messages again: %w", err)
	}
	return nil
}
