package repair

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// replayedWithin is the time from a node's readiness until all its streams have a leader.
const replayedWithin = time.Minute

// RecheckAcks lets work queues remove jobs that were acknowledged just before a crash. It does so once.
//
// After a crash nats-server 2.15 stores the last messages of a stream again when the stream has a leader. If
// a consumer has a leader earlier, the server takes its acknowledged messages for removed. They would stay
// until the next start.
func RecheckAcks(ctx context.Context, srv *server.Server, ready func() bool) error {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.RemoveAckedJobs) || !await.Until(ctx, time.Second, ready) || !await.Sleep(ctx, replayedWithin) {
		return nil
	}
	account, err := srv.LookupAccount(streams.AccountBus)
	if err != nil {
		return nil //nolint:nilerr // the server is stopping
	}
	return forgetChecks(set, account)
}

// forgetChecks makes the server's next periodic check of each stream begin at its first message.
func forgetChecks(set *workaround.Set, account *server.Account) error {
	for _, m := range seam.StreamReplicas(account) {
		consumers := m.Consumers()
		messages, isQueue := m.Store(), m.Config().Retention == server.WorkQueuePolicy
		consumers.All(func(c seam.Ledger) {
			set.CountIf(isQueue && passedJob(messages, c), workaround.RemoveAckedJobs)
			*c.InterestFloor() = 0
		})
	}
	return seam.CheckLayout()
}

// passedJob reports whether a queue has a job of this consumer that no check would visit.
func passedJob(jobs server.StreamStore, c seam.Ledger) bool {
	return slices.ContainsFunc(seam.FiltersOf(c.Config()), func(filter string) bool {
		_, seq, err := jobs.LoadNextMsg(filter, strings.ContainsAny(filter, "*>"), 0, nil)
		return err == nil && seq < *c.InterestFloor()
	})
}
