package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
)

// This file stops and resumes draining.
//
// A stream's origins are the streams that it mirrors or sources. The stream drains an origin that
// is a work queue or an interest stream: such an origin drops each message once it is copied, so
// the stream may hold the only copy. A fence, the prefix that a move or a restore puts on a stream's
// subjects (fence.go), does not prevent this, because it only keeps publishers away.
//
// Before such a stream is saved or deleted, we therefore pause its feeds: the consumers on the
// origin through which it reads. nats-server keeps the pause when the stream reconnects to its
// consumer. Removing the sources from the configuration would not do: that deletes the consumers,
// and a mirror cannot be given its origin back.
//
// The feed on an origin in another account or domain is not paused. A restore only checks a stream
// with such an origin for new messages, like a stream whose feed the client has no permission to
// pause. A move refuses the stream; see [moveRun.checkExternalOrigins].

// drainPauseUntil is the pause_until with which feeds are paused. The distinctive date tells this
// pause from a user's or a move's.
var drainPauseUntil = movePauseUntil.Add(time.Hour)

// drainedOrigins returns the origins that the stream drains, or may drain. An origin that is fenced
// by a move, or was just uploaded by a restore, does not count: another cluster or the backup also
// has its messages.
func (c config) drainedOrigins(ctx context.Context, client *control.Client) (drained []origin, _ error) {
	for _, o := range c.allOrigins() {
		originStream, err := o.getStreamAnywhere(ctx, client)
		switch {
		case notFound(err): // nothing to drain
		case err != nil && o.isExternal():
			// An account need not export its stream info to be sourced, so assume the worst.
			drained = append(drained, o)
		case err != nil:
			return nil, fmt.Errorf("look at its origin %s: %w", o.Name, err)
		case originStream.config.Retention == "limits": // copying removes nothing
		// No move or restore has fenced the origin, or a restore is about to delete it.
		case originStream.inStage(fence.Serving), originStream.inStage(fence.Replacing):
			drained = append(drained, o)
		}
	}
	return drained, nil
}

// getStreamAnywhere fetches the origin stream. It reaches another account or domain through the
// origin's API prefix.
func (o origin) getStreamAnywhere(ctx context.Context, c *control.Client) (*streamDetails, error) {
	if !o.isExternal() {
		return getStream(ctx, c, o.Name)
	}
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	s := &streamDetails{}
	request := &nats.Msg{Subject: strings.TrimSuffix(o.External.ApiPrefix, ".") + ".STREAM.INFO." + o.Name}
	if err := send(ctx, c, request, s); err != nil {
		return nil, err
	}
	return s, s.parse()
}

// drainedFrom returns the name of the drained origin from which the stream copied e, or "" if there
// is none.
func (c config) drainedFrom(e entry, drained []origin) string {
	header := e.sourceFields()
	for _, o := range drained {
		// A mirror has all its messages from its only origin. A sourced message names its origin in a header.
		if c.Mirror != nil || (header != nil && o.isNamedBy(header[originField])) {
			return o.Name
		}
	}
	return ""
}

// feedMatcher returns a function that reports whether a consumer of the origin is a feed of the
// named stream.
func (o origin) feedMatcher(stream string) func(*consumerInfo) bool {
	return func(consumer *consumerInfo) bool {
		if o.Consumer != nil { // the source names a durable consumer
			return consumer.Name == o.Consumer.Name
		}
		// nats-server names the reading stream in the metadata of the consumer that it creates for a source or
		// mirror.
		metadata := consumer.config.Metadata
		return metadata["_nats.src.stream"] == stream || metadata["_nats.mirror.stream"] == stream
	}
}

// findConsumers returns the stream's consumers for which match is true. Unlike [listConsumerInfos],
// it returns the matches along with the error if other consumers do not respond, so that an
// unrelated consumer without a leader is no obstacle.
func findConsumers(ctx context.Context, c *control.Client, stream string,
	match func(*consumerInfo) bool) ([]*consumerInfo, error) {
	names, err := consumerNames(ctx, c, stream)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var found []*consumerInfo
	errs := askAll(ctx, names, func(ctx context.Context, name string) error {
		// Decode the typed configuration along with the info, because match reads it.
		var info struct {
			consumerInfo
			Config server.ConsumerConfig `json:"config"`
		}
		if err := call(ctx, c, "CONSUMER.INFO."+stream+"."+name, nil, &info); err != nil {
			return err
		}
		info.config = info.Config
		if match(&info.consumerInfo) {
			mu.Lock()
			defer mu.Unlock()
			found = append(found, &info.consumerInfo)
		}
		return nil
	})
	errs = slices.DeleteFunc(errs, func(err error) bool { return hasCode(err, server.JSConsumerNotFoundErr) })
	return found, errors.Join(errs...)
}

// pauseDraining pauses the stream's feeds on the drained origins, and reports whether draining has
// certainly stopped. It cannot stop a feed that does not exist yet, that is in another account or
// domain, or that the client has no permission to pause.
func (c config) pauseDraining(ctx context.Context, client *control.Client, drained []origin) (stopped bool) {
	if c.Sealed { // a sealed stream copies nothing
		return true
	}
	// A canceled request could still take effect, after the cleanup has looked for pauses to undo.
	ctx = context.WithoutCancel(ctx)
	local := slices.DeleteFunc(slices.Clone(drained), origin.isExternal)
	for began := time.Now(); ; await.Sleep(ctx, pollInterval) {
		stopped = true
		refused := false
		for _, o := range local {
			idle, err := o.pauseFeeds(ctx, client, c.Name)
			stopped = stopped && idle
			refused = refused || denied(err)
		}
		// Give up after a permission error, or if the feeds are not idle within one request timeout.
		if stopped || refused || time.Since(began) > attemptTimeout {
			return stopped && len(local) == len(drained)
		}
	}
}

// pauseFeeds requests a pause of the named stream's feeds on the origin. It reports whether they
// were already paused with no message awaiting an ack, so callers must poll it.
func (o origin) pauseFeeds(ctx context.Context, c *control.Client, stream string) (idle bool, _ error) {
	feeds, err := findConsumers(ctx, c, o.Name, o.feedMatcher(stream))
	if len(feeds) == 0 {
		return false, err
	}
	for _, feed := range feeds {
		if feed.paused() {
			continue
		}
		err := callWithin(ctx, attemptTimeout, c, "CONSUMER.PAUSE."+o.Name+"."+feed.Name,
			fields{"pause_until": drainPauseUntil}, nil)
		if err != nil {
			return false, err
		}
	}
	busy := slices.ContainsFunc(feeds, func(f *consumerInfo) bool { return !f.paused() || f.NumAckPending > 0 })
	return !busy, nil
}

// resumeDraining undoes [config.pauseDraining], even if a run that was killed called it.
func (c config) resumeDraining(ctx context.Context, client *control.Client, drained []origin) error {
	for _, o := range drained {
		if o.isExternal() {
			continue
		}
		if err := resumeFeeds(ctx, client, o.Name, o.feedMatcher(c.Name)); err != nil {
			return err
		}
	}
	return nil
}

// resumeFeeds resumes the stream's consumers that are paused until [drainPauseUntil] and for which
// match is true.
func resumeFeeds(ctx context.Context, c *control.Client, stream string, match func(*consumerInfo) bool) error {
	// This is cleanup, so it must also run after the user has interrupted the command.
	ctx = context.WithoutCancel(ctx)
	err := retryFor(ctx, rejectionGrace, func() error {
		paused, findErr := findConsumers(ctx, c, stream, func(consumer *consumerInfo) bool {
			return consumer.paused() && consumer.config.PauseUntil.Equal(drainPauseUntil) && match(consumer)
		})
		for _, consumer := range paused {
			// A pause request without pause_until resumes the consumer.
			err := callWithin(ctx, attemptTimeout, c, "CONSUMER.PAUSE."+stream+"."+consumer.Name, fields{}, nil)
			if err != nil && !hasCode(err, server.JSConsumerNotFoundErr) {
				return err
			}
		}
		return findErr
	})
	// A client without the permission cannot have paused anything.
	if err != nil && !notFound(err) && !denied(err) {
		return fmt.Errorf("a consumer of stream %s may be left paused: %w", stream, err)
	}
	return nil
}

// lastReachableSeq returns the last sequence of the origin that the named stream can have copied.
// originStream is the origin's current state.
//
// A source with a paused feed still receives heartbeats and reports no lag, even if the origin has
// newer messages. In that case the feed's ack floor is the limit.
func (o origin) lastReachableSeq(ctx context.Context, c *control.Client, stream string,
	originStream *streamDetails) uint64 {
	last := originStream.State.Last
	if originStream.config.Retention == "limits" {
		return last
	}
	feeds, _ := findConsumers(ctx, c, o.Name, o.feedMatcher(stream)) // a backup must work without this permission
	for _, feed := range feeds {
		if feed.paused() {
			last = min(last, feed.AckFloor.Stream)
		}
	}
	return last
}
