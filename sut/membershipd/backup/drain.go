package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// A stream drains an origin if it mirrors or sources a work queue or an interest stream. Such an origin
// drops each message once it is copied, so the stream may hold the only copy. A fence does not stop that.
//
// Before such a stream is saved or deleted, the consumers through which it reads those origins are
// therefore paused. nats-server keeps the pause when the stream connects to its consumer again. Removing
// the sources instead would delete the consumers, and a mirror could not get its origin back.

// drainPause is when the pause of such a consumer ends. The date tells it from a user's pause or a move's.
var drainPause = movePause.Add(time.Hour)

// drainedOrigins returns the origins that the stream drains. A fenced copy of an origin does not count,
// because a backup or another cluster has its messages.
func (c config) drainedOrigins(ctx context.Context, client *control.Client) (drained []origin, _ error) {
	for _, o := range c.origins() {
		from, err := glimpse(ctx, client, o.Name)
		switch {
		case notFound(err):
		case err != nil:
			return nil, fmt.Errorf("look at its origin %s: %w", o.Name, err)
		case from.config.Retention != "limits" && (from.is(serving) || from.is(replacing)):
			drained = append(drained, o)
		}
	}
	return drained, nil
}

// drainedFrom returns the name of the drained origin from which the stream has copied the message, or "".
func (c config) drainedFrom(e entry, drained []origin) string {
	header := e.sourceFields()
	for _, o := range drained {
		if c.Mirror != nil || header != nil && o.isNamedBy(header[0]) {
			return o.Name
		}
	}
	return ""
}

// feeds returns a test for the origin's consumers through which the named stream reads the origin.
func (o origin) feeds(stream string) func(*reader) bool {
	return func(r *reader) bool {
		if o.Consumer != nil {
			return r.Name == o.Consumer.Name
		}
		metadata := r.config.Metadata
		return metadata["_nats.src.stream"] == stream || metadata["_nats.mirror.stream"] == stream
	}
}

// findReaders returns the stream's consumers that match. Unlike [readersOf], it also returns them with
// an error if others do not answer, so that an unrelated consumer without a leader is no obstacle.
func findReaders(ctx context.Context, c *control.Client, stream string, match func(*reader) bool) ([]*reader, error) {
	names, err := consumerNames(ctx, c, stream)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var found []*reader
	errs := askAll(ctx, names, func(ctx context.Context, name string) error {
		var info struct {
			reader
			Config server.ConsumerConfig `json:"config"`
		}
		if err := call(ctx, c, "CONSUMER.INFO."+stream+"."+name, nil, &info); err != nil {
			return err
		}
		info.config = info.Config
		if match(&info.reader) {
			mu.Lock()
			defer mu.Unlock()
			found = append(found, &info.reader)
		}
		return nil
	})
	errs = slices.DeleteFunc(errs, func(err error) bool { return hasCode(err, server.JSConsumerNotFoundErr) })
	return found, errors.Join(errs...)
}

// pauseDraining stops the stream from copying the drained origins, and reports whether it has certainly
// stopped. It cannot stop a consumer that does not exist yet, or that the key may not pause.
func (c config) pauseDraining(ctx context.Context, client *control.Client, drained []origin) (stopped bool) {
	if c.Sealed {
		return true
	}
	ctx = context.WithoutCancel(ctx) // a pause must not take effect after the cleanup has looked for it
	for began := time.Now(); ; await.Sleep(ctx, settlePoll) {
		stopped = true
		refused := false
		for _, o := range drained {
			idle, err := o.pauseFeeds(ctx, client, c.Name)
			stopped = stopped && idle
			refused = refused || denied(err)
		}
		if stopped || refused || time.Since(began) > glance {
			return stopped
		}
	}
}

// pauseFeeds requests the pause of the consumers through which the stream reads the origin. It reports
// whether they are paused already, and the stream has acknowledged all that they have delivered.
func (o origin) pauseFeeds(ctx context.Context, c *control.Client, stream string) (idle bool, _ error) {
	feeds, err := findReaders(ctx, c, o.Name, o.feeds(stream))
	if len(feeds) == 0 {
		return false, err
	}
	for _, r := range feeds {
		if r.paused() {
			continue
		}
		err := callWithin(ctx, glance, c, "CONSUMER.PAUSE."+o.Name+"."+r.Name, fields{"pause_until": drainPause}, nil)
		if err != nil {
			return false, err
		}
	}
	busy := slices.ContainsFunc(feeds, func(r *reader) bool { return !r.paused() || r.Unacknowledged > 0 })
	return !busy, nil
}

// resumeDraining undoes [config.pauseDraining], also that of a run that was killed.
func (c config) resumeDraining(ctx context.Context, client *control.Client, drained []origin) error {
	for _, o := range drained {
		if err := resumeFeeds(ctx, client, o.Name, o.feeds(c.Name)); err != nil {
			return err
		}
	}
	return nil
}

// resumeFeeds resumes the stream's consumers that match and that have the [drainPause].
func resumeFeeds(ctx context.Context, c *control.Client, stream string, match func(*reader) bool) error {
	ctx = context.WithoutCancel(ctx)
	err := insistFor(ctx, grace, func() error {
		paused, findErr := findReaders(ctx, c, stream, func(r *reader) bool {
			return r.paused() && r.config.PauseUntil.Equal(drainPause) && match(r)
		})
		for _, r := range paused {
			err := callWithin(ctx, glance, c, "CONSUMER.PAUSE."+stream+"."+r.Name, fields{}, nil)
			if err != nil && !hasCode(err, server.JSConsumerNotFoundErr) {
				return err
			}
		}
		return findErr
	})
	if err != nil && !notFound(err) && !denied(err) { // a key that lacks the right has paused nothing
		return fmt.Errorf("a consumer of stream %s may be left paused: %w", stream, err)
	}
	return nil
}

// reachable returns the last sequence of the origin that the stream can have copied. from is the origin.
// A paused source hears heartbeats and reports no lag, although the origin may have newer messages.
func (o origin) reachable(ctx context.Context, c *control.Client, stream string, from *site) uint64 {
	last := from.State.Last
	if from.config.Retention == "limits" {
		return last
	}
	feeds, _ := findReaders(ctx, c, o.Name, o.feeds(stream)) // a backup does not need that right
	for _, r := range feeds {
		if r.paused() {
			last = min(last, r.AckFloor.Stream)
		}
	}
	return last
}
