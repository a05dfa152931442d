package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// This file has the waits that an observer (see observe.go) performs after the other clients have stopped. They
// give consumers, mirrors and retention policies time to finish their work, so that the checkers do not mistake a
// delay for a failure. A link is the connection from a mirror or source to its origin stream.

const (
	// maxLinkSilence is the silence after which a link counts as disconnected. It exceeds the link's heartbeat interval.
	maxLinkSilence = 2500 * time.Millisecond
	// linkSettleTime is how long a stream with links must be unchanged and without lag to count as caught up.
	linkSettleTime = 4 * time.Second
	// stallTimeout is how long a connected link, or a consumer whose ack_wait has expired, may make no progress.
	stallTimeout = 30 * time.Second
	// repairTimeout is how long nats-server may take to reconnect a link, or to remove acknowledged messages that a new
	// leader has missed.
	repairTimeout = 155 * time.Second
)

// info returns the stream's info. It also returns an error if the stream has no leader.
func (o *observer) info(ctx context.Context) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := o.c.JS.Stream(ctx, o.Use.Name)
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), requireLeader(s.CachedInfo())
}

// linkStatus returns the number of the stream's links, whether all of them are connected, and whether any has lag. It
// ignores links whose origin stream is not part of the run.
func (o *observer) linkStatus(info *jetstream.StreamInfo) (n int, alive, lagging bool) {
	alive = true
	for _, l := range append(slices.Clone(info.Sources), info.Mirror) {
		if l != nil && o.Use.Origins[originKey(l)] != "" { // the origin is a stream of this run
			n++
			// Active is the time since the link last heard from its origin, and negative if it never has.
			alive = alive && l.Active >= 0 && l.Active < maxLinkSilence
			lagging = lagging || l.Lag > 0
		}
	}
	return n, alive, lagging
}

// awaitLinks waits until the stream's links are connected. Before that, an origin with interest retention would
// drop messages. A timeout is ignored, because the checkers report a link that never delivers.
func (o *observer) awaitLinks(ctx context.Context) {
	_ = pace.Until(ctx, stallTimeout, catchUpEvery, func(ctx context.Context) error {
		info, err := o.info(ctx)
		if err != nil {
			return pace.Permanent(err)
		}
		if _, alive, _ := o.linkStatus(info); !alive {
			return errors.New("a mirror or source is not connected to its origin")
		}
		return nil
	})
}

// catchUp reads the stream's consumers until the stream has caught up with its origins and the consumers have
// caught up with the stream. The readers keep running afterwards, so that no consumer is deleted for inactivity
// before readBack has recorded its state.
func (o *observer) catchUp(ctx context.Context) error {
	testConsumers := o.Use.Read // the consumers that only test clients read
	for _, name := range testConsumers {
		w := &Consume{Stream: o.Use.Name, Consumer: name, Target: o.Target, Group: Group{Members: []*Client{o.c}}}
		w.start(ctx)
		o.readers = append(o.readers, w)
	}
	err := waitForProgress(ctx, o.linkProgress)
	for _, name := range testConsumers {
		err = errors.Join(err, waitForProgress(ctx, func(ctx context.Context) (progress, error) {
			info, err := o.c.consumerInfo(ctx, o.Use.Name, name)
			drained := err == nil && info.Pending == 0 && info.AckPending == 0
			// waitForProgress gives up once position has not changed for stallTimeout.
			p := progress{done: drained || errors.Is(err, errNoConsumer), position: info.Delivered.Seq,
				stallTimeout: stallTimeout}
			if info.AckPending > 0 {
				// An unacknowledged message may have to wait this long for its redelivery.
				p.stallTimeout += slices.Max(append(info.config.BackOff, info.config.AckWait))
			}
			return p, err
		}))
	}
	return err
}

// linkProgress reports how far the stream has caught up with its origins.
func (o *observer) linkProgress(ctx context.Context) (progress, error) {
	info, err := o.info(ctx)
	if err != nil {
		return progress{done: errors.Is(err, jetstream.ErrStreamNotFound)}, err
	}
	n, alive, lagging := o.linkStatus(info)
	p := progress{done: alive && !lagging, position: info.State.LastSeq, stallTimeout: stallTimeout}
	if n > 0 {
		p.stableFor = linkSettleTime
	}
	if !alive {
		p.stallTimeout = repairTimeout
	}
	return p, nil
}

// awaitRemoval waits until an interest or work queue stream has removed the messages that its consumers have
// acknowledged.
func (o *observer) awaitRemoval(ctx context.Context) error {
	if o.DescribeOnly { // the stream's own workload reads it back
		return nil
	}
	return waitForProgress(ctx, func(ctx context.Context) (progress, error) {
		info, err := o.info(ctx)
		if err != nil || info.Config.Retention == jetstream.LimitsPolicy {
			return progress{done: err == nil || errors.Is(err, jetstream.ErrStreamNotFound)}, err
		}
		left, err := o.hasLeftovers(ctx, info)
		return progress{done: err == nil && !left, stableFor: check.RemovalGrace, stallTimeout: repairTimeout}, err
	})
}

// hasLeftovers reports whether an interest or work queue stream still holds messages that it should remove. This is
// a heuristic that only decides how long to wait.
//
// An interest stream should be empty once no consumer has pending messages, unless it has clients that the history
// does not record. A work queue keeps messages that match no consumer, so there only the filters of the test
// clients' finished consumers are searched.
func (o *observer) hasLeftovers(ctx context.Context, stream *jetstream.StreamInfo) (bool, error) {
	if stream.State.Msgs == 0 {
		return false, nil
	}
	consumers, err := o.consumers(ctx)
	isInterest := stream.Config.Retention == jetstream.InterestPolicy
	hasPending := func(c history.ConsumerState) bool { return c.Pending > 0 || c.AckPending > 0 }
	if isInterest && slices.ContainsFunc(consumers, hasPending) {
		return false, err // a consumer may still need the messages
	}
	if isInterest || err != nil {
		hasUnrecordedClients := o.Use.Shared
		return !hasUnrecordedClients, err
	}

	var filters []string
	testConsumers := o.Use.Read
	for _, c := range consumers {
		if !hasPending(c) && slices.Contains(testConsumers, c.Name) {
			filters = append(filters, filtersOf(c.Config)...)
		}
	}
	for _, f := range filters {
		firstMatch := msgGet{Seq: 1, Next: f}
		if _, err := o.c.getWithRetry(ctx, o.Use.Name, firstMatch); !errors.Is(err, errNoMessage) {
			return true, err
		}
	}
	return false, nil
}

func originKey(l *jetstream.StreamSourceInfo) string {
	if l.External == nil {
		return history.OriginKey(l.Name, "")
	}
	return history.OriginKey(l.Name, l.External.APIPrefix)
}

// filtersOf returns a consumer's subject filters, given its configuration as JSON.
func filtersOf(config string) []string {
	var c struct {
		One  string   `json:"filter_subject"`
		Many []string `json:"filter_subjects"`
	}
	_ = json.Unmarshal([]byte(config), &c) // consumerInfo has already decoded it successfully
	if len(c.Many) > 0 {
		return c.Many
	}
	return []string{cmp.Or(c.One, ">")}
}
