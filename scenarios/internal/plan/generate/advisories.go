package generate

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/await"
)

// This file records the advisories for messages that reach max_deliver, so that the checker can require them. The
// subscription begins before the first consumer is created, and ends after the audit, because the audit's pulls may
// make a consumer drop a message. Runs without max_deliver do not subscribe.

// advisoryWait is how long the subscription may need to reach all nodes, and an advisory to reach the client.
const advisoryWait = time.Duration(check.AdvisoryDelay)

// An advisoryListener is the subscription to the advisories. The zero value is not subscribed.
type advisoryListener struct{ unsubscribe func(context.Context) }

// advisoryArea must be the first area, so that it is set up first and audited last.
func advisoryArea() area {
	l := &advisoryListener{}
	return area{
		setup: func(ctx context.Context, a *actor) error {
			if a.featureEnabled("max_deliver") {
				l.start(ctx, a)
			}
			return nil
		},
		audit: func(ctx context.Context, _ *actor) error {
			l.stop(ctx)
			return nil
		},
	}
}

var setsMaxDeliver = regexp.MustCompile(`"max_deliver":\s*[1-9]`)

// startFor subscribes if one of a script's steps sets max_deliver.
func (l *advisoryListener) startFor(ctx context.Context, a *actor, steps []script.Step) {
	if slices.ContainsFunc(steps, func(s script.Step) bool { return setsMaxDeliver.MatchString(s.Data) }) {
		l.start(ctx, a)
		await.Sleep(ctx, advisoryWait)
	}
}

// start subscribes. If the server denies the subscription, start ends it at once, so that the history does not show a
// listener that should have received advisories.
func (l *advisoryListener) start(ctx context.Context, a *actor) {
	a.client.AllowDenial(check.MaxDeliveriesAdvisories)
	l.unsubscribe = a.subscribe(ctx, check.MaxDeliveriesAdvisories, "", func(*nats.Msg) {})
	err := a.conn().LastError() // subscribe has flushed the connection, so a denial has arrived
	if errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrMaxSubscriptionsExceeded) {
		l.unsubscribe(ctx)
		l.unsubscribe = nil
	}
}

// stop waits for the last advisories, and unsubscribes.
func (l *advisoryListener) stop(ctx context.Context) {
	if l.unsubscribe != nil {
		await.Sleep(ctx, advisoryWait)
		l.unsubscribe(ctx)
	}
}
