package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file pauses draining while a restore replaces streams. A stream drains a work queue or
// interest stream that it mirrors or sources, and may then hold the only copy of a message. See
// drain.go.
//
// Draining is stopped by pausing the feeds, the consumers through which a stream reads the streams that it copies (its
// origins).

// drainQuietPeriod is how long a stream whose draining cannot be paused must copy nothing before it
// may be replaced.
const drainQuietPeriod = time.Second

// pauseReplaced stops the streams that will be replaced from draining their origins, so that the
// file to which they are saved has every message that they have drained. It fails if a stream
// cannot be stopped and is still copying.
func (r *restoration) pauseReplaced(ctx context.Context) error {
	return inParallel(slices.Collect(maps.Values(r.toReplace)), func(old existingStream) error {
		name := old.Config.Name
		var drained []origin
		err := retryFor(ctx, responseTimeout, func() (err error) {
			drained, err = old.Config.drainedOrigins(ctx, r.client)
			return err
		})
		if err != nil {
			return fmt.Errorf("the present stream %s: %w", name, err)
		}
		if stopped := old.Config.pauseDraining(ctx, r.client, drained); stopped {
			return nil
		}
		// It may not have stopped, so watch whether it still copies anything.
		before, err := getStreamWithRetry(ctx, r.client, name)
		if err != nil {
			return err
		}
		await.Sleep(ctx, drainQuietPeriod)
		after, err := getStreamWithRetry(ctx, r.client, name)
		if err != nil {
			return err
		}
		return fetchMessages(ctx, r.client, name, before.State.Last+1, after.State.Last, func(e entry) error {
			if from := old.Config.drainedFrom(e, drained); from != "" {
				return fmt.Errorf("the present stream %s takes messages out of %s, and its consumer there cannot be "+
					"paused: stop the publishers of %[2]s first", name, from)
			}
			return nil
		})
	})
}

// resumeAll undoes the drain pauses and the placeholders of this run and of earlier runs.
// Failures become warnings.
func (r *restoration) resumeAll(ctx context.Context) {
	ctx = context.WithoutCancel(ctx) // a cancelled restore must not leave the feeds paused
	var configs []config
	for _, s := range slices.Concat(r.streams, r.restoredEarlier) {
		configs = append(configs, s.config)
	}
	for _, old := range r.toReplace {
		configs = append(configs, old.Config)
	}
	for _, c := range configs {
		if err := r.resumeStream(ctx, c); err != nil {
			r.warn(fmt.Sprintf("stream %s: %v", c.Name, err))
		}
	}
}

// resumeStream resumes the consumers through which the stream drains its origins, and those through
// which other streams drain it. The latter matter because the stream may have been saved, and thus
// restored, with such a consumer paused.
func (r *restoration) resumeStream(ctx context.Context, c config) error {
	if c.Retention != "limits" { // only a work queue or an interest stream can be drained
		if err := resumeFeeds(ctx, r.client, c.Name, func(*consumerInfo) bool { return true }); err != nil {
			return err
		}
	}
	drained, err := c.drainedOrigins(ctx, r.client)
	if err != nil {
		drained = c.origins() // an origin's consumers may respond even if the origin does not
	}
	if err := c.resumeDraining(ctx, r.client, drained); err != nil {
		return err
	}
	return c.removePlaceholders(ctx, r.client)
}
